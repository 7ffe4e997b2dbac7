package container

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// hiddenVariables splits spec.Hidden. Incus 7.0.2 refuses a value with a line break, so such a variable is passed as "NAME=value" to env.
func hiddenVariables(spec renderer.Spec) (config map[string]string, arguments []string) {
	config = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(spec.Hidden)) {
		if value := spec.Hidden[name]; strings.ContainsAny(value, "\r\n") {
			arguments = append(arguments, name+"="+value)
		} else {
			config["environment."+name] = value
		}
	}
	return config, arguments
}

// User returns the user and the group that the software probably runs as. Many images start as root, and then switch to PUID and PGID.
func (s *Setup) User(spec renderer.Spec) (uid, gid int) {
	if s == nil {
		return 0, 0
	}
	user, group, _ := strings.Cut(s.Owner(spec), ":")
	if uid, set := parseID(cmp.Or(user, spec.Config["environment.PUID"])); set {
		gid, _ = parseID(cmp.Or(group, spec.Config["environment.PGID"]))
		return uid, gid
	}
	return s.process.user.uid, s.process.user.gid
}
