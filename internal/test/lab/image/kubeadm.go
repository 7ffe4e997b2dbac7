//go:build linux

package image

import (
	"errors"
	"os"
	"path/filepath"
)

// kubeadmNode returns the recipe for a Debian with systemd and cloud-init, like images:debian/13/cloud. It already has the packages that
// examples/kubernetes installs, because tests have no access to a mirror.
func kubeadmNode() Recipe {
	return Recipe{
		Name: "debian", Version: "13/systemd", Suite: "trixie", Complete: true, Systemd: true, Description: "Debian trixie with systemd and containerd",
		Packages: []string{"cloud-init", "containerd", "containernetworking-plugins", "iptables", "iproute2", "curl", "ca-certificates", "udhcpc"},
		Remove:   []string{"etc/apt/sources.list.d/*"},
		Files: map[string]string{
			"/etc/apt/sources.list":                             "",
			"/etc/cloud/cloud.cfg.d/lab.cfg":                    labCloudConfig + "ssh_genkeytypes: []\n",
			"/etc/hostname":                                     "",
			"/etc/machine-id":                                   "",
			"/etc/systemd/system/networking.service":            networkingUnit,
			"/etc/systemd/system/containerd.service.d/lab.conf": "[Service]\nExecStartPre=sh -e /etc/lab/cgroups\n",
			"/etc/lab/cgroups":                                  separateCgroups,
			"/usr/local/sbin/init":                              systemdInit,
		},
		Links: map[string]string{
			"/usr/sbin/init": "../local/sbin/init",
			"/etc/systemd/system/multi-user.target.wants/networking.service": "../networking.service",
		},
	}
}

// networkingUnit has the name that cloud-init waits for.
const networkingUnit = `[Unit]
DefaultDependencies=no
Before=network.target network-online.target

[Service]
Type=forking
ExecStartPre=ip link set eth0 up
ExecStart=busybox udhcpc -i eth0 -T 1 -A 2 -s /etc/udhcpc/default.script
`

// systemdInit starts systemd 257, which needs these arguments on a machine with cgroup v1.
const systemdInit = `#!/bin/sh
grep -q :memory: /proc/self/cgroup && set -- systemd.unified_cgroup_hierarchy=0 SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
exec /usr/lib/systemd/systemd "$@"
`

// separateCgroups mounts the controllers cpu and cpuacct of cgroup v1 if the machine has them apart. systemd can only mount them together.
const separateCgroups = `for controller in cpu cpuacct; do
	grep -q ":$controller:" /proc/self/cgroup && [ -L /sys/fs/cgroup/$controller ] || continue
	mount -o remount,rw /sys/fs/cgroup
	rm /sys/fs/cgroup/$controller
	mkdir /sys/fs/cgroup/$controller
	mount -t cgroup -o $controller cgroup /sys/fs/cgroup/$controller
done
`

// addSystemd is addSkeleton for an image with systemd.
func addSystemd(root string, recipe Recipe) error {
	err := errors.Join(removeMatches(root, recipe.Remove), addFiles(root, recipe))
	if _, hasOwn := recipe.Files["/usr/local/sbin/init"]; err != nil || !hasOwn {
		return err
	}
	return os.Chmod(filepath.Join(root, "usr/local/sbin/init"), 0o755)
}

// KubeadmImages returns the images that kubeadm pulls for a release of Kubernetes, and the image "web". Of a tag that kubeadm chooses, such
// as that of CoreDNS, they have the tag "any".
func KubeadmImages(version string) []Recipe {
	pod := func(name, version, tag string, c Config, packages ...string) Recipe {
		c.Env = []string{defaultPath}
		return Recipe{
			Name: "kubeadm-" + name, Version: version, Description: name + " for a pod", Suite: "trixie", Packages: packages,
			Remove: []string{"usr/lib/*/gconv"}, Official: &Official{Repository: name, Tag: tag, Busybox: true, Config: c},
		}
	}
	program := func(name string, packages ...string) Recipe {
		r := pod(name, version, "v"+version, Config{}, packages...)
		r.Kubernetes = []string{name}
		return r
	}
	proxy := program("kube-proxy", "iptables")
	proxy.Links = map[string]string{}
	for _, name := range []string{"iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore"} {
		proxy.Links["/usr/sbin/"+name] = "xtables-nft-multi"
	}
	dns := pod("coredns", "1.8.4", "any", Config{Entrypoint: []string{"/coredns"}}, "libc6")
	dns.Conda = "coredns=1.8.4"
	dns.Official.Programs = map[string]string{"/coredns": oldCoreDNS}
	web := pod("web", "1", "1", Config{Entrypoint: []string{"webserver", "-version", "1"}})
	web.Webserver = true
	return []Recipe{
		program("kube-apiserver", "libc6"), program("kube-controller-manager", "libc6"), program("kube-scheduler", "libc6"), proxy, dns, web,
		pod("etcd", "3.5", "any", Config{}, "etcd-server"),
		pod("pause", "1", "any", Config{Entrypoint: []string{"sleep", "inf"}, User: "65535:65535"}),
	}
}

// oldCoreDNS leaves out a setting of kubeadm that CoreDNS 1.8 doesn't know.
const oldCoreDNS = `#!/bin/sh
grep -v '^ *disable ' "$2" >/dev/shm/Corefile
exec /usr/bin/coredns -conf /dev/shm/Corefile
`
