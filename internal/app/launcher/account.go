package launcher

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Account is a user of an image.
type Account struct {
	UID, GID int
	Groups   []int  // supplementary groups
	Home     string // empty if the user is not in /etc/passwd
}

// entry is a line of /etc/passwd or /etc/group.
type entry struct {
	name string
	id   int
	rest []string // the fields after the ID; at least four, which may be empty
}

func entries(file string) []entry {
	var all []entry
	for line := range strings.Lines(file) {
		fields := append(strings.Split(strings.TrimSpace(line), ":"), make([]string, 6)...)
		if id, ok := ParseID(fields[2]); ok && !strings.HasPrefix(fields[0], "#") {
			all = append(all, entry{fields[0], id, fields[3:]})
		}
	}
	return all
}

// ParseID parses the number of a user or a group.
func ParseID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	return int(id), err == nil
}

// lookUp finds a name or a number in the entries of a file. A number needs no entry.
func lookUp(all []entry, kind, wanted string) (entry, error) {
	id, numeric := ParseID(wanted)
	if n := slices.IndexFunc(all, func(e entry) bool { return (numeric && e.id == id) || (!numeric && e.name == wanted) }); n >= 0 {
		return all[n], nil
	}
	if numeric {
		return entry{id: id, rest: make([]string, 4)}, nil
	}
	var names []string
	for _, e := range all {
		names = append(names, e.name)
	}
	has := "none"
	if len(names) > 0 {
		has = fmt.Sprintf("%q", names)
	}
	return entry{}, fmt.Errorf("the image has no %s %q (it has %s). "+
		"Use a name from the image, or numbers such as \"1000:1000\"", kind, wanted, has)
}

// FindAccount resolves "USER" or "USER:GROUP", and further groups, with the content of /etc/passwd and /etc/group. As in Docker, the user has
// the supplementary groups of the image only if no group is given.
func FindAccount(text string, further []string, passwd, group string) (*Account, error) {
	userName, groupName, hasGroup := strings.Cut(text, ":")
	user, err := lookUp(entries(passwd), "user", userName)
	if err != nil {
		return nil, err
	}
	a := &Account{UID: user.id, Home: user.rest[2]}
	a.GID, _ = ParseID(user.rest[0])
	if hasGroup {
		found, err := lookUp(entries(group), "group", groupName)
		if err != nil {
			return nil, err
		}
		a.GID = found.id
	}
	for _, e := range entries(group) {
		if !hasGroup && user.name != "" && slices.Contains(strings.Split(e.rest[0], ","), user.name) {
			a.Groups = append(a.Groups, e.id)
		}
	}
	for _, name := range further {
		found, err := lookUp(entries(group), "group", name)
		if err != nil {
			return nil, err
		}
		a.Groups = append(a.Groups, found.id)
	}
	return a, nil
}
