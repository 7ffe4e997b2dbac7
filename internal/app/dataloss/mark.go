package dataloss

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A volume in shared storage is a plain folder, so unlike an Incus volume it has no tags that identify it. The provider writes a mark into the folder
// instead. The mark reveals whether a folder holds a volume's current data, an outdated copy, or the data of a different volume.

// Mark identifies the data in a folder in shared storage. Its text form is stored, and must stay compatible.
type Mark struct {
	ID     string // identifies the volume, and never changes
	Serial int    // increases whenever the data moves to another folder, or the volume starts over
}

// FirstMark returns the initial mark of a new volume, with serial 0. The ID is a hash rather than random, so that an apply recognizes the mark that
// an interrupted apply has written. server is the fingerprint of the cluster's certificate.
func FirstMark(server, folder string) Mark {
	sum := sha256.Sum256([]byte(server + " " + folder))
	return Mark{ID: fmt.Sprintf("%x", sum[:5])}
}

// ParseMark is the inverse of Mark.String. It returns the zero value for any other text.
func ParseMark(text string) Mark {
	id, number, _ := strings.Cut(text, "-")
	serial, err := strconv.Atoi(number)
	if err != nil {
		return Mark{}
	}
	return Mark{ID: id, Serial: serial}
}

// Unmarked is the text form of the zero Mark, which means that a folder has no mark.
const Unmarked = "unmarked"

// String returns the mark as "ID-SERIAL", or Unmarked.
func (m Mark) String() string {
	if m.ID == "" {
		return Unmarked
	}
	return fmt.Sprint(m.ID, "-", m.Serial)
}

// NewestAmong selects the relevant mark from those found in a folder. There can be several, because copying data also copies its marks. It returns the
// newest mark with m's ID, or else the newest mark of any volume, or the zero value if found is empty.
func (m Mark) NewestAmong(found []Mark) Mark {
	own := slices.DeleteFunc(slices.Clone(found), func(other Mark) bool { return other.ID != m.ID })
	if len(own) > 0 {
		found = own
	}
	if len(found) == 0 {
		return Mark{}
	}
	return slices.MaxFunc(found, func(a, b Mark) int { return cmp.Or(cmp.Compare(a.Serial, b.Serial), cmp.Compare(a.ID, b.ID)) })
}

// IsSameOrNewer reports whether a folder with the mark m holds the data that wanted identifies: the same volume, in the same or a later version.
func (m Mark) IsSameOrNewer(wanted Mark) bool { return m.ID == wanted.ID && m.Serial >= wanted.Serial }

// Next returns the mark to write into a folder so that all other copies of the volume become outdated. m is the volume's last known mark, and found
// is the mark that the folder has now, as selected by Mark.NewestAmong.
func (m Mark) Next(found Mark) Mark {
	if found.IsSameOrNewer(m) {
		m = found
	}
	m.Serial++
	return m
}
