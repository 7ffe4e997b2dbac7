package dataloss

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Mark says whose data a folder in shared storage has. A volume of Incus has tags for that. Its text is part of app.Format.
type Mark struct {
	ID     string // stays with a volume for life
	Serial int    // grows each time that its data gets another folder, or starts over
}

// FirstMark returns the mark that precedes all marks of a new volume. It isn't random, so that an apply knows what a killed one has written.
// server is the fingerprint of the cluster's certificate.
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

// Unmarked is the text for the lack of a mark.
const Unmarked = "unmarked"

func (m Mark) String() string {
	if m.ID == "" {
		return Unmarked
	}
	return fmt.Sprint(m.ID, "-", m.Serial)
}

// Among returns the mark that counts in a folder with several: the latest one of this volume, or else of any other. Copies bring their marks along.
func (m Mark) Among(found []Mark) Mark {
	own := slices.DeleteFunc(slices.Clone(found), func(other Mark) bool { return other.ID != m.ID })
	if len(own) > 0 {
		found = own
	}
	if len(found) == 0 {
		return Mark{}
	}
	return slices.MaxFunc(found, func(a, b Mark) int { return cmp.Or(cmp.Compare(a.Serial, b.Serial), cmp.Compare(a.ID, b.ID)) })
}

// Vouches reports whether the mark of a folder proves that it has the data for which another mark stands.
func (m Mark) Vouches(wanted Mark) bool { return m.ID == wanted.ID && m.Serial >= wanted.Serial }

// Next returns the mark that makes a folder the only current one of a volume. found is the result of Among.
func (m Mark) Next(found Mark) Mark {
	if found.Vouches(m) {
		m = found
	}
	m.Serial++
	return m
}
