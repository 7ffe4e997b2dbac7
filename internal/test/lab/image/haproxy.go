//go:build linux

package image

// haproxy returns the recipe for Debian's HAProxy, which starts when it has a valid configuration. SIGUSR2 to the
// process in /run/haproxy.pid reloads it.
//
// The image also has keepalived, which manages a virtual address when it has a configuration. keepalived requires
// libperl (through Net-SNMP). The argument perl is the suite's libperl version, or empty to omit keepalived. It is
// empty for unreleased suites, whose version of Perl still changes.
func haproxy(suite, perl string) Recipe {
	r := Recipe{
		Name: "haproxy", Suite: suite, Packages: []string{"haproxy"}, Description: "haproxy of Debian " + suite,
		Users: []User{{Name: "haproxy", ID: 100, Home: "/var/lib/haproxy"}},
		Directories: []Directory{
			{Path: "/var/lib/haproxy", Mode: 0o755}, {Path: "/run/haproxy", Mode: 0o755}, {Path: "/etc/keepalived", Mode: 0o755},
		},
		Service: "#!/bin/sh\nmkdir -p /run/haproxy\n" +
			"exec haproxy -W -db -S /run/haproxy-master.sock -p /run/haproxy.pid -f /etc/haproxy/haproxy.cfg\n",
		StopSignal: "USR1",
	}
	if perl != "" {
		r.Packages = append(r.Packages, "keepalived", "libperl"+perl)
		r.Description = "haproxy with keepalived, of Debian " + suite
		r.Remove = []string{"usr/lib/*/perl", "usr/lib/*/perl-base", "usr/share/perl*", "usr/share/snmp", "usr/share/misc/pci.ids"}
		r.Companion = keepalivedCompanion
	}
	return r
}

// keepalivedCompanion runs keepalived and stops it before HAProxy, so that another instance gets the virtual address in
// time. SIGHUP to the process in /run/keepalived.pid reloads keepalived. Old pid files are deleted, because they
// prevent keepalived from starting. keepalived needs an address on its interface, so eth1 gets one by DHCP, without a route or name servers.
const keepalivedCompanion = `#!/bin/sh
case $1 in
start)
	until [ -s /etc/keepalived/keepalived.conf ]; do usleep 100000; done
	if [ -e /sys/class/net/eth1 ]; then
		printf '#!/bin/sh\n[ "$1" != bound ] || ip address replace "$ip/$mask" dev eth1\n' >/etc/keepalived/lease
		chmod +x /etc/keepalived/lease
		ip link set eth1 up
		udhcpc -i eth1 -T 1 -A 1 -s /etc/keepalived/lease >/dev/null
	fi
	rm -f /run/keepalived.pid /run/keepalived-vrrp.pid
	exec keepalived --dont-fork --log-console --pid=/run/keepalived.pid --vrrp_pid=/run/keepalived-vrrp.pid >>/var/log/keepalived.log 2>&1
	;;
stop)
	pid=$(cat /run/keepalived.pid 2>/dev/null) || exit 0
	kill -s TERM "$pid" 2>/dev/null
	while kill -0 "$pid" 2>/dev/null; do usleep 10000; done
	;;
esac
`
