package launcher

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file resolves the user and the groups that a container's program runs as, from the image's /etc/passwd and /etc/group.

// Account is a user of a container image, resolved to numeric IDs.
type Account struct {
	UID, GID int
	Groups   []int  // supplementary groups
	Home     string // empty if the user is not in /etc/passwd
}

// accountEntry is a line of /etc/passwd or /etc/group.
type accountEntry struct {
	name string
	id   int
	rest []string // the fields after the ID, padded to at least four
}

// parseEntries parses the content of /etc/passwd or /etc/group. It skips comments and invalid lines.
func parseEntries(file string) []accountEntry {
	var all []accountEntry
	for line := range strings.Lines(file) {
		fields := append(strings.Split(strings.TrimSpace(line), ":"), make([]string, 6)...) // padded to passwd's 7 fields, to avoid length checks
		if id, ok := ParseID(fields[2]); ok && !strings.HasPrefix(fields[0], "#") {
			all = append(all, accountEntry{fields[0], id, fields[3:]})
		}
	}
	return all
}

// ParseID parses a numeric user or group ID.
func ParseID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	return int(id), err == nil
}

// findEntry returns the entry for wanted, which is a name or a numeric ID. A numeric ID is valid even if the file doesn't list it. kind is "user" or
// "group", for the error message.
func findEntry(all []accountEntry, kind, wanted string) (accountEntry, error) {
	id, numeric := ParseID(wanted)
	isWanted := func(e accountEntry) bool { return (numeric && e.id == id) || (!numeric && e.name == wanted) }
	if n := slices.IndexFunc(all, isWanted); n >= 0 {
		return all[n], nil
	}
	if numeric {
		return accountEntry{id: id, rest: make([]string, 4)}, nil
	}

	var names []string
	for _, e := range all {
		names = append(names, e.name)
	}
	available := "none"
	if len(names) > 0 {
		available = fmt.Sprintf("%q", names)
	}
	return accountEntry{}, fmt.Errorf("the image has no %s %q (it has %s). "+
		"Use a name from the image, or numbers such as \"1000:1000\"", kind, wanted, available)
}

// FindAccount resolves text, which is "USER" or "USER:GROUP", and a list of additional groups. passwd and group are the contents of /etc/passwd and
// /etc/group. As in Docker, the user gets the supplementary groups that the image lists only if text names no group.
func FindAccount(text string, extraGroups []string, passwd, group string) (*Account, error) {
	userName, groupName, hasGroup := strings.Cut(text, ":")
	user, err := findEntry(parseEntries(passwd), "user", userName)
	if err != nil {
		return nil, err
	}

	// In /etc/passwd, the fields after the ID are the primary group, the comment and the home folder.
	account := &Account{UID: user.id, Home: user.rest[2]}
	account.GID, _ = ParseID(user.rest[0])
	if hasGroup {
		found, err := findEntry(parseEntries(group), "group", groupName)
		if err != nil {
			return nil, err
		}
		account.GID = found.id
	}

	// In /etc/group, the field after the ID lists the members.
	for _, e := range parseEntries(group) {
		if !hasGroup && user.name != "" && slices.Contains(strings.Split(e.rest[0], ","), user.name) {
			account.Groups = append(account.Groups, e.id)
		}
	}
	for _, name := range extraGroups {
		found, err := findEntry(parseEntries(group), "group", name)
		if err != nil {
			return nil, err
		}
		account.Groups = append(account.Groups, found.id)
	}
	return account, nil
}
