//go:build linux

package image

import (
	"errors"
	"os"
	"path/filepath"
)

// This file contains the recipes for tests that set up Kubernetes with kubeadm: the system image of the nodes, and substitutes for the container
// images that kubeadm pulls.

// kubeadmNode returns the recipe for a Debian with systemd and cloud-init, like images:debian/13/cloud. The packages that examples/kubernetes
// installs are preinstalled, because tests have no access to a Debian mirror.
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
			"/etc/lab/cgroups":                                  separateCgroupsScript,
			"/usr/local/sbin/init":                              systemdInit,
		},
		Links: map[string]string{
			"/usr/sbin/init": "../local/sbin/init",
			"/etc/systemd/system/multi-user.target.wants/networking.service": "../networking.service",
		},
	}
}

// networkingUnit is a systemd unit that configures eth0 with DHCP. It is installed as networking.service, because cloud-init waits for a unit of
// that name.
const networkingUnit = `[Unit]
DefaultDependencies=no
Before=network.target network-online.target

[Service]
Type=forking
ExecStartPre=ip link set eth0 up
ExecStart=busybox udhcpc -i eth0 -T 1 -A 2 -s /etc/udhcpc/default.script
`

// systemdInit is the image's init script. On a machine with cgroup v1, it passes the arguments that systemd 257 needs to start there.
const systemdInit = `#!/bin/sh
grep -q :memory: /proc/self/cgroup && set -- systemd.unified_cgroup_hierarchy=0 SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
exec /usr/lib/systemd/systemd "$@"
`

// separateCgroupsScript mounts the cgroup v1 controllers cpu and cpuacct if the machine has them in separate hierarchies. systemd can only mount
// the two together.
const separateCgroupsScript = `for controller in cpu cpuacct; do
	grep -q ":$controller:" /proc/self/cgroup && [ -L /sys/fs/cgroup/$controller ] || continue
	mount -o remount,rw /sys/fs/cgroup
	rm /sys/fs/cgroup/$controller
	mkdir /sys/fs/cgroup/$controller
	mount -t cgroup -o $controller cgroup /sys/fs/cgroup/$controller
done
`

// addSystemd takes the place of addSkeleton for an image whose init is systemd. It removes and adds the files that the recipe lists, and makes
// the recipe's init script executable, if there is one.
func addSystemd(root string, recipe Recipe) error {
	err := errors.Join(removeMatches(root, recipe.Remove), addFiles(root, recipe))
	if _, hasInitScript := recipe.Files["/usr/local/sbin/init"]; err != nil || !hasInitScript {
		return err
	}
	return os.Chmod(filepath.Join(root, "usr/local/sbin/init"), 0o755)
}

// KubeadmImages returns the recipes for the images that kubeadm pulls for a Kubernetes version, and for the test workload "web". Images whose
// tag kubeadm chooses itself, such as CoreDNS, get the tag "any".
func KubeadmImages(version string) []Recipe {
	podImage := func(name, version, tag string, c Config, packages ...string) Recipe {
		c.Env = []string{defaultPath}
		return Recipe{
			Name: "kubeadm-" + name, Version: version, Description: name + " for a pod", Suite: "trixie", Packages: packages,
			Remove: []string{"usr/lib/*/gconv"}, Official: &Official{Repository: name, Tag: tag, Busybox: true, Config: c},
		}
	}
	componentImage := func(name string, packages ...string) Recipe {
		r := podImage(name, version, "v"+version, Config{}, packages...)
		r.Kubernetes = []string{name}
		return r
	}

	proxy := componentImage("kube-proxy", "iptables")
	proxy.Links = map[string]string{}
	for _, name := range []string{"iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore"} {
		proxy.Links["/usr/sbin/"+name] = "xtables-nft-multi"
	}

	dns := podImage("coredns", "1.8.4", "any", Config{Entrypoint: []string{"/coredns"}}, "libc6")
	dns.Conda = "coredns=1.8.4"
	dns.Official.Programs = map[string]string{"/coredns": coreDNSWrapper}

	web := podImage("web", "1", "1", Config{Entrypoint: []string{"webserver", "-version", "1"}})
	web.Webserver = true

	return []Recipe{
		componentImage("kube-apiserver", "libc6"), componentImage("kube-controller-manager", "libc6"), componentImage("kube-scheduler", "libc6"),
		proxy, dns, web,
		podImage("etcd", "3.5", "any", Config{}, "etcd-server"),
		podImage("pause", "1", "any", Config{Entrypoint: []string{"sleep", "inf"}, User: "65535:65535"}),
	}
}

// coreDNSWrapper starts CoreDNS without the `disable` lines of kubeadm's Corefile, which CoreDNS 1.8 doesn't support.
const coreDNSWrapper = `#!/bin/sh
grep -v '^ *disable ' "$2" >/dev/shm/Corefile
exec /usr/bin/coredns -conf /dev/shm/Corefile
`
