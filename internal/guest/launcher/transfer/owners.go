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

// A container has a range of user and group IDs. It can't give a file any other ID, and sees each of them as overflowID.

const overflowID = 65534

// beyondRange stands for an ID that the container can't see.
const beyondRange = -1

// ownerOf returns the user and the group of a file of the source. Linux shows overflowID for an ID beyond the range, but also denies root all
// rights to that file. So asking for the right to write tells the two apart, which a read-only mount refuses only afterwards.
func ownerOf(at string, stat *syscall.Stat_t) (user, group int) {
	user, group = int(stat.Uid), int(stat.Gid)
	if user != overflowID && group != overflowID {
		return user, group
	}
	if err := unix.Faccessat2(unix.AT_FDCWD, at, unix.W_OK, unix.AT_SYMLINK_NOFOLLOW); !errors.Is(err, unix.EACCES) {
		return user, group
	}

	if user == overflowID {
		user = beyondRange
	}
	if group == overflowID {
		group = beyondRange
	}
	return user, group
}

// setOwner returns the mode for the file. An ID beyond the range becomes overflowID, and no program is made to run with that ID.
func (w *writer) setOwner(at string, h *tar.Header) (mode uint32, err error) {
	mode = uint32(h.Mode & 0o7777)
	for _, one := range []struct {
		id    int
		bit   uint32
		chown func(id int) error
	}{
		{h.Uid, unix.S_ISUID, func(id int) error { return unix.Lchown(at, id, -1) }},
		{h.Gid, unix.S_ISGID, func(id int) error { return unix.Lchown(at, -1, id) }},
	} {
		err := error(unix.EINVAL)
		if one.id >= 0 && int64(one.id) < math.MaxUint32 { // Linux would cut off a larger number
			err = one.chown(one.id)
		}
		if isBeyondRange(err) {
			w.noteRange(h.Name)
			mode &^= one.bit
			err = one.chown(overflowID)
		}
		if err != nil {
			return 0, fmt.Errorf("could not set the owner %d:%d: %w", h.Uid, h.Gid, err)
		}
	}
	return mode, nil
}

// isBeyondRange reports whether Linux has refused an owner, an ACL or a capability because of an ID in it.
func isBeyondRange(err error) bool {
	return errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOVERFLOW)
}

const shownNames = 3

// noteRange counts an entry once, however many of its IDs are beyond the range.
func (w *writer) noteRange(name string) {
	if name == w.lastBeyond {
		return
	}
	w.lastBeyond = name
	w.Beyond++
	if len(w.BeyondNames) < shownNames && !slices.Contains(w.BeyondNames, name) {
		w.BeyondNames = append(w.BeyondNames, name)
	}
}
