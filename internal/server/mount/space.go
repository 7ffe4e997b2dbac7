package mount

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Space describes the disk usage of one file system, as a container sees it.
type Space struct {
	Kind string // file system type
	// Device identifies the file system, and is the same for all its mounts. It is empty if the file system did not respond.
	Device string
	// Size, Used and Free are in bytes. Size includes the space that is reserved for root, but Used and Free do not.
	Size, Used, Free uint64
	// HasQuota is set if the numbers come from the quota of a Btrfs subvolume.
	HasQuota bool
	// FilePercent is the percentage of inodes in use.
	FilePercent int
}

// Percent returns the percentage of bytes or of inodes in use, whichever is higher.
func (s Space) Percent() int { return max(int(100*s.Used/max(s.Used+s.Free, 1)), s.FilePercent) }

// ReadSpaces measures the writable mounts at and below the given paths of a running container. The result is keyed by the given path, and then by the
// rest of the mount point, which is "" for the mount at the path itself.
func ReadSpaces(ctx context.Context, server Incus, instance string, paths []string) (map[string]map[string]Space, error) {
	container, err := server.OpenInstanceFiles(ctx, instance)
	if err != nil {
		return nil, err
	}
	defer container.Close()
	mounts, err := readTable(container)
	if err != nil {
		return nil, err
	}

	requested := map[string]string{} // maps each resolved path to the path as it was given
	all := map[string]map[string]Space{}
	for _, name := range paths {
		requested[container.Resolve(name)] = name
		all[name] = map[string]Space{}
	}

	for _, e := range mounts.entries {
		// Find the closest requested path that contains this mount.
		top := e.mountPoint
		for requested[top] == "" && path.Dir(top) != top {
			top = path.Dir(top)
		}
		isSystemMount := top == "/" && e.mountPoint != "/" // a request for "/" does not include the mounts below it, such as /proc
		if requested[top] == "" || isSystemMount || !e.isMeasurable() || !mounts.isVisible(e) {
			continue
		}

		// Leave out a mount if permission is denied. After any other error, the zero Space shows that the file system did not respond.
		if space, err := measure(container, e); !errors.Is(err, fs.ErrPermission) {
			all[requested[top]][strings.TrimPrefix(e.mountPoint, top)] = space
		}
	}
	return all, ctx.Err()
}

// isMeasurable reports whether a mount is writable and safe to measure. Accessing an autofs mount point would trigger a mount.
func (e entry) isMeasurable() bool { return !e.isReadOnly && e.fsType != "autofs" }

// measure returns the usage of one mount: that of its Btrfs quota if it has one, and otherwise that of its file system.
func measure(container *incus.InstanceFiles, e entry) (Space, error) {
	if used, limit := readQuota(container, e); limit > 0 {
		return Space{Kind: e.fsType, Device: e.device, Size: limit, Used: used, Free: limit - min(used, limit), HasQuota: true}, nil
	}

	found, err := container.StatFS(e.mountPoint)
	if err != nil {
		return Space{}, err
	}
	s := Space{Kind: e.fsType, Device: e.device, Size: found.TotalSpace(), Free: found.Bavail * found.Frsize}
	s.Used = s.Size - found.FreeSpace()
	if strings.HasPrefix(e.fsType, "ext") { // other file systems allocate inodes on demand, or report made-up numbers
		s.FilePercent = int(100 * (found.Files - found.Ffree) / max(found.Files, 1))
	}
	return s, nil
}

var subvolume = regexp.MustCompile(`\bsubvolid=(\d+)`)

// readQuota reads the usage and the quota of a Btrfs subvolume from /sys. It returns zeros for other mounts, and a zero limit if there is no quota.
// The usual sources are wrong here: statfs ignores the quota, and Incus 7.0 only counts the bytes that a volume shares with no snapshot, although the
// quota applies to all bytes.
func readQuota(container *incus.InstanceFiles, e entry) (used, limit uint64) {
	id := subvolume.FindStringSubmatch(e.options)
	if id == nil {
		return 0, 0
	}

	group := path.Join(btrfsFolder(container, e.source), "qgroups", "0_"+id[1]) // a subvolume's quota group is 0/ID
	read := func(name string) uint64 {
		text, _ := container.Read(path.Join(group, name)) // quotas may be off
		number, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
		return number
	}
	return read("referenced"), read("max_referenced")
}

// btrfsFolder returns the folder in /sys that describes the Btrfs file system on a device, such as /dev/sda2 or /dev/mapper/data. If there is
// none, it returns /sys/fs/btrfs itself, in which readQuota then finds no quota.
func btrfsFolder(container *incus.InstanceFiles, device string) string {
	const all = "/sys/fs/btrfs"
	members, _ := container.Glob(all + "/*/devices/*") // the pattern is valid
	for _, member := range members {
		mapped, _ := container.Read(member + "/dm/name") // only exists for LVM and LUKS devices
		if name := path.Base(device); name == path.Base(member) || name == strings.TrimSpace(mapped) {
			return path.Dir(path.Dir(member))
		}
	}
	return all
}
