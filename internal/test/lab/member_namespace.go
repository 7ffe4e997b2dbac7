//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// isolated reports whether the member's namespaces and links exist. The namespace files survive a reboot but the namespaces do
// not, so it checks that each file is still a mount point.
func (m Member) isolated() bool {
	const nsfs = 0x6e736673 // NSFS_MAGIC, from statfs(2)
	for _, path := range []string{m.mountNamespace(), m.networkNamespace()} {
		var found syscall.Statfs_t
		if err := syscall.Statfs(path, &found); err != nil || found.Type != nsfs {
			return false
		}
	}
	return linkExists(m.trafficLink()) && linkExists(m.workloadLink())
}

func linkExists(name string) bool {
	_, err := os.Stat(filepath.Join("/sys/class/net", name))
	return err == nil
}

// deleteLink deletes a network interface. It succeeds if the interface is already gone, because the kernel deletes both ends of a veth
// pair when one end is deleted.
func deleteLink(ctx context.Context, name string) error {
	if !linkExists(name) {
		return nil
	}
	if err := ip(ctx, "link", "delete", name); err != nil && linkExists(name) {
		return err
	}
	return nil
}

// isolate creates the member's namespaces and links. There is no default route, so that connections to the outside fail
// immediately instead of timing out.
func (m Member) isolate(ctx context.Context) error {
	if err := os.MkdirAll(m.directory(), 0o711); err != nil {
		return fmt.Errorf("create directory of %s: %w", m.Name, err)
	}
	for _, path := range []string{m.mountNamespace(), m.networkNamespace()} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			return fmt.Errorf("create namespaces of %s: %w", m.Name, err)
		}
	}
	if err := shell(ctx, "unshare", "--net="+m.networkNamespace(), "true"); err != nil {
		return err
	}
	for _, link := range []struct{ name, bridge, inside string }{
		{m.trafficLink(), m.state.traffic(), "eth0"}, {m.workloadLink(), m.state.workload(), "eth1"},
	} {
		if err := ip(ctx, "link", "add", link.name, "type", "veth", "peer", "name", link.inside, "netns", m.networkNamespace()); err != nil {
			return err
		}
		if err := ip(ctx, "link", "set", link.name, "master", link.bridge, "up"); err != nil {
			return err
		}
	}
	// eth1 must have no address, since Incus will add it to a bridge. So IPv6 is disabled there.
	// Tests publish the reserved ports. An outgoing connection that got one as its own port would block it for a minute.
	if err := shell(ctx, "nsenter", "--net="+m.networkNamespace(), "sh", "-ec", `
		echo 1 >/proc/sys/net/ipv6/conf/eth1/disable_ipv6
		echo 39000-39999 >/proc/sys/net/ipv4/ip_local_reserved_ports
		for setting in /proc/sys/net/bridge/bridge-nf-call-ip*; do [ ! -e "$setting" ] || echo 0 >"$setting"; done
		ip link set lo up
		ip address add "$1" dev eth0
		ip link set eth0 up
		ip link set eth1 up`, "sh", m.IP().String()+"/24"); err != nil {
		return err
	}
	return m.makeMountNamespace(ctx)
}

// mountScript prepares the member's mount namespace. It unmounts other members' loop devices and namespace files, because
// the inherited mounts would block their deletion. It remounts /sys to show the member's own network interfaces, and
// preserves the cgroup mounts below /sys. Like a real node, the member has its own /run.
const mountScript = `
	grep ' - [^ ]* /dev/loop' /proc/self/mountinfo | tac | while read -r _ _ _ _ point _; do
		umount -l "$(printf %b "$point")"
	done
	umount -l "$2"
	mount -t tmpfs -o mode=755 tmpfs /run
	mount --rbind /sys/fs/cgroup "$1"
	mount -t sysfs sysfs /sys
	mount --move "$1" /sys/fs/cgroup`

func (m Member) makeMountNamespace(ctx context.Context) error {
	passage := filepath.Join(m.directory(), "cgroup")
	if err := os.MkdirAll(passage, 0o700); err != nil {
		return fmt.Errorf("create mount namespace of %s: %w", m.Name, err)
	}

	// Linux binds only a mount namespace with a higher number than the caller's. In 6.18, each CPU counts by itself, so only the one that has
	// made the caller's namespace is sure to succeed.
	err := onAnyCPU(ctx, "nsenter", "--net="+m.networkNamespace(), "unshare", "--mount="+m.mountNamespace(), "--propagation=private", "true")
	if err != nil {
		return err
	}

	if err := shell(ctx, "nsenter", "--mount="+m.mountNamespace(), "--net="+m.networkNamespace(),
		"sh", "-ec", mountScript, "sh", passage, m.state.namespaces()); err != nil {
		return err
	}
	return os.Remove(passage)
}

// onAnyCPU runs a system tool on one CPU after the other, until it succeeds.
func onAnyCPU(ctx context.Context, command ...string) error {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return fmt.Errorf("list the CPUs: %w", err)
	}

	var failures []error
	for cpu := 0; len(failures) < allowed.Count(); cpu++ {
		if !allowed.IsSet(cpu) {
			continue
		}
		err := shell(ctx, "taskset", append([]string{"--cpu-list", strconv.Itoa(cpu)}, command...)...)
		if err == nil {
			return nil
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// remove deletes the member's processes, links, namespaces, loop devices and files, if they exist. It doesn't remove
// the member from the cluster's database.
func (m Member) remove(ctx context.Context) error {
	loops := loopDevices(m.directory())
	if err := m.killEverything(); err != nil {
		return err
	}
	var failures []error
	// Delete the links first, so that their names are free immediately. If only the namespace is deleted, the kernel deletes its links
	// some time later.
	for _, link := range []string{m.trafficLink(), m.workloadLink()} {
		failures = append(failures, deleteLink(ctx, link))
	}
	for _, path := range []string{m.mountNamespace(), m.networkNamespace()} {
		err := syscall.Unmount(path, 0)
		if err != nil && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.ENOENT) { // not mounted, or no such file
			failures = append(failures, fmt.Errorf("unmount %s: %w", path, err))
		}
		if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
			failures = append(failures, err)
		}
	}
	for _, loop := range loops {
		failures = append(failures, detach(ctx, loop, m.directory()))
	}
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("remove %s: %w", m.Name, err)
	}
	err := os.RemoveAll(m.directory())
	for range 3 {
		if err == nil {
			break
		}
		// While being killed, the daemon may have started another process, which still writes to the directory.
		if err := m.killEverything(); err != nil {
			return err
		}
		err = os.RemoveAll(m.directory())
	}
	return err
}

// killEverything kills the member's daemon and all processes of its instances, and deletes their cgroups.
func (m Member) killEverything() error {
	loops := loopDevices(m.directory())
	var groups []string
	// Repeat, because the daemon may start processes while it is being killed.
	for pids := labProcesses(m.Server, loops); len(pids) > 0; pids = labProcesses(m.Server, loops) {
		groups = append(groups, controlGroups(pids)...)
		if left := killAll(pids); left != nil {
			return fmt.Errorf("processes %v of %s are still running after SIGKILL", left, m.Name)
		}
	}
	removeControlGroups(groups)
	return nil
}

// shell runs a system tool.
func shell(ctx context.Context, name string, arguments ...string) error {
	if output, err := tool.Command(ctx, name, arguments...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(arguments, " "), err, strings.TrimSpace(string(output)))
	}
	return nil
}

// Hide makes a folder empty for the member, like the mount point of a share that it has not mounted.
func (m Member) Hide(ctx context.Context, folder string) error {
	return shell(ctx, "nsenter", "--mount="+m.mountNamespace(), "mount", "-t", "tmpfs", "none", folder)
}

// Show undoes Hide.
func (m Member) Show(ctx context.Context, folder string) error {
	return shell(ctx, "nsenter", "--mount="+m.mountNamespace(), "umount", "-l", folder)
}
