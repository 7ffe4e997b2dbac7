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

// Space describes the room that a container has on one file system.
type Space struct {
	Kind string
	// Device is the same for all folders of one disk. It is empty if the file system has not answered.
	Device string
	// Size includes what the file system keeps for root, unlike Used and Free.
	Size, Used, Free uint64
	// HasQuota is set if the numbers come from a subvolume's limit.
	HasQuota bool
	// FilePercent is the share of the inodes that is used.
	FilePercent int
}

// Percent returns the share of the bytes or of the inodes that is used, whichever is higher.
func (s Space) Percent() int { return max(int(100*s.Used/max(s.Used+s.Free, 1)), s.FilePercent) }

// ReadSpaces measures the writable mounts at some paths of a running container, and those below them. The result has them by that path, and then
// by their path below it.
func ReadSpaces(ctx context.Context, server Incus, instance string, paths []string) (map[string]map[string]Space, error) {
	inside, err := server.OpenInstanceFiles(ctx, instance)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	mounts, err := readTable(inside)
	if err != nil {
		return nil, err
	}

	asked := map[string]string{} // by mount point
	all := map[string]map[string]Space{}
	for _, name := range paths {
		asked[inside.Resolve(name)] = name
		all[name] = map[string]Space{}
	}

	for _, e := range mounts.entries {
		top := e.point
		for asked[top] == "" && path.Dir(top) != top {
			top = path.Dir(top)
		}
		isOfSystem := top == "/" && e.point != "/"
		if asked[top] == "" || isOfSystem || !e.takesData() || mounts.at(e.point) != e {
			continue
		}

		if space, err := measure(inside, e); !errors.Is(err, fs.ErrPermission) {
			all[asked[top]][strings.TrimPrefix(e.point, top)] = space
		}
	}
	return all, ctx.Err()
}

// takesData is false for autofs, where a look would mount something.
func (e entry) takesData() bool { return !e.isReadOnly && e.kind != "autofs" }

func measure(inside *incus.InstanceFiles, e entry) (Space, error) {
	if used, limit := readQuota(inside, e); limit > 0 {
		return Space{Kind: e.kind, Device: e.device, Size: limit, Used: used, Free: limit - min(used, limit), HasQuota: true}, nil
	}

	found, err := inside.StatFS(e.point)
	if err != nil {
		return Space{}, err
	}
	s := Space{Kind: e.kind, Device: e.device, Size: found.TotalSpace(), Free: found.Bavail * found.Frsize}
	s.Used = s.Size - found.FreeSpace()
	if strings.HasPrefix(e.kind, "ext") { // others make inodes as they need them, or invent the numbers
		s.FilePercent = int(100 * (found.Files - found.Ffree) / max(found.Files, 1))
	}
	return s, nil
}

var subvolume = regexp.MustCompile(`\bsubvolid=(\d+)`)

// readQuota returns 0 unless a mount is a subvolume of Btrfs with a limit. statfs ignores that limit. Incus 7.0 counts only the bytes that a volume
// shares with no snapshot, although the limit counts all.
func readQuota(inside *incus.InstanceFiles, e entry) (used, limit uint64) {
	id := subvolume.FindStringSubmatch(e.options)
	if id == nil {
		return 0, 0
	}

	group := path.Join(btrfsFolder(inside, e.source), "qgroups", "0_"+id[1])
	read := func(name string) uint64 {
		text, _ := inside.Read(path.Join(group, name)) // quotas may be off
		number, _ := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
		return number
	}
	return read("referenced"), read("max_referenced")
}

// btrfsFolder returns the folder in /sys of the file system on a device, such as /dev/sda2 or /dev/mapper/data.
func btrfsFolder(inside *incus.InstanceFiles, device string) string {
	const all = "/sys/fs/btrfs"
	members, _ := inside.Glob(all + "/*/devices/*") // the pattern is valid
	for _, member := range members {
		mapped, _ := inside.Read(member + "/dm/name") // only a device of LVM or LUKS has it
		if name := path.Base(device); name == path.Base(member) || name == strings.TrimSpace(mapped) {
			return path.Dir(path.Dir(member))
		}
	}
	return all
}
