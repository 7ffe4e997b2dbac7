//go:build linux

package transfer

import (
	"archive/tar"
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file handles owners that the container can't represent. An unprivileged container maps only a range of user and group IDs. It can't give a file an
// ID outside that range, and it sees every such ID as overflowID.

const overflowID = 65534

// unmappedID is a placeholder for an unknown ID outside the container's range.
const unmappedID = -1

// ownerOf returns the user and the group of a source file, or unmappedID for an ID outside the range.
//
// A file that shows overflowID may really have that ID. To tell the cases apart, ownerOf tests for write access: Linux denies root its privileges on a file
// with an unmapped ID. This also works on a read-only mount, because Linux checks permissions first.
func ownerOf(path string, stat *syscall.Stat_t) (user, group int) {
	user, group = int(stat.Uid), int(stat.Gid)
	if user != overflowID && group != overflowID {
		return user, group
	}
	if err := unix.Faccessat2(unix.AT_FDCWD, path, unix.W_OK, unix.AT_SYMLINK_NOFOLLOW); !errors.Is(err, unix.EACCES) {
		return user, group
	}

	if user == overflowID {
		user = unmappedID
	}
	if group == overflowID {
		group = unmappedID
	}
	return user, group
}

// setOwner sets the user and the group of a file, and returns the mode to give it. An ID outside the range is replaced with overflowID. The matching setuid
// or setgid bit is then cleared, so that no program runs as that substitute.
func (w *writer) setOwner(path string, h *tar.Header) (mode uint32, err error) {
	mode = uint32(h.Mode & 0o7777)
	for _, owner := range []struct {
		id    int
		bit   uint32
		chown func(id int) error
	}{
		{h.Uid, unix.S_ISUID, func(id int) error { return unix.Lchown(path, id, -1) }},
		{h.Gid, unix.S_ISGID, func(id int) error { return unix.Lchown(path, -1, id) }},
	} {
		err := error(unix.EINVAL)                              // treat an invalid number like an ID that Linux has rejected
		if owner.id >= 0 && int64(owner.id) < math.MaxUint32 { // Linux would truncate a larger number
			err = owner.chown(owner.id)
		}
		if isUnmappedIDError(err) {
			w.recordUnmapped(h.Name)
			mode &^= owner.bit
			err = owner.chown(overflowID)
		}
		if err != nil {
			return 0, fmt.Errorf("could not set the owner %d:%d: %w", h.Uid, h.Gid, err)
		}
	}
	return mode, nil
}

// isUnmappedIDError reports whether Linux has rejected an owner, an ACL or a capability because it contains an ID outside the range.
func isUnmappedIDError(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOVERFLOW)
}

// maxReportedNames is how many of the affected entries the progress report lists by name.
const maxReportedNames = 3

// recordUnmapped adds an entry that has lost an ID to the progress report. Consecutive calls for the same entry count once.
func (w *writer) recordUnmapped(name string) {
	if name == w.lastUnmapped {
		return
	}
	w.lastUnmapped = name
	w.UnmappedCount++
	if len(w.UnmappedNames) < maxReportedNames && !slices.Contains(w.UnmappedNames, name) {
		w.UnmappedNames = append(w.UnmappedNames, name)
	}
}
