//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// Down deletes the lab in dir: processes, cgroups, mounts, loop devices, bridge, firewall rules, routes and files. It
// also deletes a lab that is incomplete, and succeeds if there is none. If a test uses the lab, it returns an error
// unless force is set.
func Down(ctx context.Context, dir string, force bool) error {
	held, err := lock(ctx, state(dir).lock(), exclusive)
	if err != nil {
		return fmt.Errorf("delete lab: %w", err)
	}
	defer held.unlock()
	if _, err := os.Stat(state(dir).use()); err == nil && !force {
		use, err := tryLock(state(dir).use(), exclusive)
		if err != nil {
			return fmt.Errorf("delete lab: a test is using it: %w", err)
		}
		defer use.unlock()
	}
	if err := down(ctx, dir); err != nil {
		return fmt.Errorf("delete lab: %w", err)
	}
	return os.Remove(state(dir).lock())
}

func down(ctx context.Context, dir string) error {
	record, err := state(dir).readRecord()
	if err != nil && !errors.Is(err, errNoRecord) {
		return err
	}
	loops := loopDevices(dir)
	var groups []string
	// Repeat, because the daemon may start processes while it is being killed.
	for pids := labProcesses(newServer(dir), loops); len(pids) > 0; pids = labProcesses(newServer(dir), loops) {
		groups = append(groups, controlGroups(pids)...)
		if left := killAll(pids); left != nil {
			return fmt.Errorf("processes %v are still running after SIGKILL", left)
		}
	}
	var failures []error
	failures = append(failures, unmountBelow(dir))
	for _, loop := range loops {
		failures = append(failures, detach(ctx, loop, dir))
	}
	removeControlGroups(groups)
	failures = append(failures, removeBridge(ctx, bridgeName(dir)))
	if record.Subnet != (Subnet{}) {
		// Ignore the error: the route doesn't exist after a restart of the machine or an interrupted start.
		_ = ip(ctx, "route", "del", "local", record.Subnet.Forwards().String(), "dev", "lo")
	}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return removeFiles(dir)
}

// labProcesses finds the daemon and all its processes: its children, its DHCP servers, and the monitors and processes
// of its containers. It recognizes the daemon by its program name and INCUS_DIR. INCUS_DIR alone is not enough, because shells
// in which `lab env` was evaluated have it too.
func labProcesses(server Server, loops []string) map[int]bool {
	pids := map[int]bool{}
	list := processes()
	for _, process := range list {
		executable, _ := os.Readlink(filepath.Join("/proc", strconv.Itoa(process.pid), "exe"))
		name := filepath.Base(strings.TrimSuffix(executable, " (deleted)"))
		switch {
		case name == "incusd" && process.hasEnvironment("INCUS_DIR="+server.Dir),
			name == "dnsmasq" && process.mentions(server.Dir+"/"),
			process.rootIsBelow(server.Dir, loops):
			pids[process.pid] = true
		}
	}
	withDescendants(list, pids)
	delete(pids, os.Getpid())
	return pids
}

// controlGroups returns the names of the LXC cgroups that the processes are in. These names can't be derived from instance names: LXC
// uses lxc.payload.NAME and lxc.monitor.NAME, but adds a number if another Incus server has an instance with the same name.
func controlGroups(pids map[int]bool) []string {
	var names []string
	for pid := range pids {
		data, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "cgroup"))
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(data)) {
			for part := range strings.SplitSeq(strings.TrimSpace(line), "/") {
				if strings.HasPrefix(part, "lxc.payload.") || strings.HasPrefix(part, "lxc.monitor.") {
					names = append(names, part)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// removeControlGroups deletes the cgroups in every hierarchy. It skips cgroups that still contain processes,
// because the kernel refuses to delete them.
func removeControlGroups(names []string) {
	for _, name := range names {
		for _, pattern := range []string{"/sys/fs/cgroup/" + name, "/sys/fs/cgroup/*/" + name} {
			roots, _ := filepath.Glob(pattern)
			for _, root := range roots {
				var directories []string
				_ = filepath.WalkDir(root, func(path string, entry os.DirEntry, err error) error {
					if err == nil && entry.IsDir() {
						directories = append(directories, path)
					}
					return nil
				})
				for _, directory := range slices.Backward(directories) {
					_ = syscall.Rmdir(directory)
				}
			}
		}
	}
}

// unmountBelow unmounts everything below the directory, in reverse order.
func unmountBelow(dir string) error {
	data, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return fmt.Errorf("list mounts: %w", err)
	}
	var points []string
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) > 4 && strings.HasPrefix(fields[4], dir+"/") {
			points = append(points, fields[4])
		}
	}
	var failures []error
	for _, point := range slices.Backward(points) {
		err := syscall.Unmount(point, 0)
		if errors.Is(err, syscall.EBUSY) {
			err = syscall.Unmount(point, syscall.MNT_DETACH)
		}
		if err != nil && !errors.Is(err, syscall.EINVAL) { // EINVAL: not mounted any more
			failures = append(failures, fmt.Errorf("unmount %s: %w", point, err))
		}
	}
	return errors.Join(failures...)
}

// loopDevices returns the loop devices whose backing file is below the directory.
func loopDevices(dir string) []string {
	var devices []string
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, file := range files {
		if data, err := os.ReadFile(file); err == nil && strings.HasPrefix(string(data), dir+"/") {
			devices = append(devices, filepath.Join("/dev", strings.Split(file, "/")[3]))
		}
	}
	return devices
}

// detach frees a loop device whose file is below dir, and waits until it is free. Another lab may reuse the device at once.
func detach(ctx context.Context, device, dir string) error {
	for range 500 {
		if !slices.Contains(loopDevices(dir), device) {
			return nil
		}
		_ = tool.Command(ctx, "losetup", "--detach", device).Run()
		time.Sleep(20 * time.Millisecond)
	}
	return fmt.Errorf("%s is still in use", device)
}

// removeBridge deletes the bridge and its firewall chains.
func removeBridge(ctx context.Context, bridge string) error {
	if _, err := os.Stat(filepath.Join("/sys/class/net", bridge)); err == nil {
		if err := ip(ctx, "link", "delete", bridge); err != nil {
			return err
		}
	}
	// All Incus daemons on this machine share these tables, so delete only the chains of this bridge.
	for _, family := range []string{"inet", "ip", "ip6", "bridge"} {
		table, err := tool.Command(ctx, "nft", "list", "table", family, "incus").Output()
		if err != nil {
			continue // no such table
		}
		chains, others := 0, 0
		for _, line := range slices.Backward(strings.Split(string(table), "\n")) { // later chains jump to that of an ACL
			words := strings.Fields(line)
			if len(words) < 2 || words[0] != "chain" {
				continue
			}
			if !strings.HasSuffix(words[1], "."+bridge) {
				others++
				continue
			}
			chains++
			for _, verb := range []string{"flush", "delete"} {
				if output, err := tool.Command(ctx, "nft", verb, "chain", family, "incus", words[1]).CombinedOutput(); err != nil {
					return fmt.Errorf("nft %s chain %s: %w: %s", verb, words[1], err, strings.TrimSpace(string(output)))
				}
			}
		}
		if chains > 0 && others == 0 {
			_ = tool.Command(ctx, "nft", "delete", "table", family, "incus").Run()
		}
	}
	return nil
}

// removeFiles deletes the files that the lab has created, and then the directory. It returns an error if the directory
// contains other files, since the user may have mistyped its path.
func removeFiles(dir string) error {
	s := state(dir)
	locks, _ := filepath.Glob(filepath.Join(dir, "forward-*"))
	log := newServer(dir).Log
	ours := append(locks, s.numbers(), s.daemon(), s.cli(), s.clientCertificate(), s.clientKey(), s.use(), s.useGate(), s.images(),
		log, log+".out", s.record()+".new", s.record())
	for _, path := range ours {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("remove %s: %w", path, err)
		}
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("delete state directory (it contains other files): %w", err)
	}
	return nil
}
