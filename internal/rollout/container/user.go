package container

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// account is a user of an image.
type account struct {
	uid, gid int
	groups   []int  // supplementary groups
	home     string // empty if the user is not in /etc/passwd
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
		if id, ok := parseID(fields[2]); ok && !strings.HasPrefix(fields[0], "#") {
			all = append(all, entry{fields[0], id, fields[3:]})
		}
	}
	return all
}

func parseID(text string) (int, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	return int(id), err == nil
}

// lookUp finds a name or a number in the entries of a file. A number needs no entry.
func lookUp(all []entry, kind, wanted string) (entry, error) {
	id, numeric := parseID(wanted)
	if n := slices.IndexFunc(all, func(e entry) bool { return numeric && e.id == id || !numeric && e.name == wanted }); n >= 0 {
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
		"Set `user` to a name from the image, or to numbers such as \"1000:1000\"", kind, wanted, has)
}

// findAccount resolves "USER" or "USER:GROUP" with the content of /etc/passwd and /etc/group. As in Docker, the user has its supplementary
// groups only if no group is given.
func findAccount(text, passwd, group string) (*account, error) {
	userName, groupName, hasGroup := strings.Cut(text, ":")
	user, err := lookUp(entries(passwd), "user", userName)
	if err != nil {
		return nil, err
	}
	a := &account{uid: user.id, home: user.rest[2]}
	if hasGroup {
		found, err := lookUp(entries(group), "group", groupName)
		a.gid = found.id
		return a, err
	}
	a.gid, _ = parseID(user.rest[0])
	for _, e := range entries(group) {
		if slices.Contains(strings.Split(e.rest[0], ","), user.name) {
			a.groups = append(a.groups, e.id)
		}
	}
	return a, nil
}

// Owner returns the numeric form of the spec's user, "UID" or "UID:GID". It is empty for the image's user.
func (s *Setup) Owner(spec renderer.Spec) string {
	if s == nil || s.account == nil {
		return spec.Container.User
	}
	return fmt.Sprintf("%d:%d", s.account.uid, s.account.gid)
}

// home returns the home folder of the user, unless something else sets HOME. Incus would use that of the image's user.
func (s *Setup) home(spec renderer.Spec) string {
	_, given := spec.Config[renderer.HomeKey]
	if given || fromProfiles(s.Site, renderer.HomeKey) != "" || s.Image.Config != nil && s.Image.Config.Env["HOME"] != "" {
		return ""
	}
	return s.userHome
}

// groups returns the supplementary groups of the main process. It leaves out those of root, who needs none.
func (s *Setup) groups(spec renderer.Spec) []int {
	a := s.account
	if spec.Container.User == "" && configured(s.Site, spec, "oci.uid") == "" {
		a = &s.process.user
	}
	if a == nil || a.uid == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(a.groups), func(id int) bool { return id == a.gid })
}

// GiveSecrets makes the user of a new container the owner of the secret files that have no other owner.
func (s *Setup) GiveSecrets(ctx context.Context, server Incus, instance string, files []renderer.File) error {
	unowned := func(f renderer.File) bool { return (renderer.IsUserSecret(f) || f.ForUser) && f.UID == 0 }
	if s == nil || !slices.ContainsFunc(files, unowned) {
		return nil
	}
	raw, _, err := server.GetInstance(ctx, instance)
	if err != nil {
		return fmt.Errorf("could not find out which user instance %s runs as: %w", instance, err)
	}
	for n := range files {
		if unowned(files[n]) {
			files[n].UID = int(renderer.ProcessOf(raw.Config).UID)
		}
	}
	return nil
}
