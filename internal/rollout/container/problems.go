package container

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/site"
)

// Titles of warnings.
const (
	shortStop     = "Short stop timeout"
	emptyIgnored  = "Empty variables are ignored"
	groupsMissing = "Supplementary groups are missing"
)

const allowLowLevel = "set restricted.containers.lowlevel = allow on the project"

// Problems returns the ways in which a new container would not run as its spec and its image say. image is nil if it is unknown.
func Problems(where site.Site, spec renderer.Spec, image *app.ImageConfig) []inventory.Problem {
	var all []inventory.Problem
	add := func(notice string, err error) { all = append(all, inventory.Problem{Notice: notice, Err: err}) }
	c := spec.Container
	switch {
	case c.Args == nil || len(c.Command) > 0:
	case image == nil:
		add("", errors.New("`args` needs the entrypoint of the image, but the provider can't read the image's configuration from a registry. "+
			"Check that the machine that runs Terraform can reach the registry and that the registry still has this build, or set `command` to the entrypoint"))
	case len(image.Entrypoint) == 0 && (len(c.Args) == 0 || c.Args[0] == ""):
		add("", errors.New("the image has no entrypoint, so `args` must begin with a program"))
	}
	if !AllowsLowLevel(where) {
		all = append(all, restrictions(where, spec)...)
	} else if c.Init && lxc.InitKillsAfter(c.StopSignal) {
		add(shortStop, fmt.Errorf("with init = true, Incus kills the software one second after %s. Remove init, or use another stop_signal", c.StopSignal))
	}
	user := c.User
	if image != nil {
		user = cmp.Or(user, image.User)
	}
	if why := withoutGroups(where, spec); why != "" && !strings.Contains(user, ":") && !slices.Contains([]string{"", "0", "root"}, user) {
		devices := devicesOf(where, spec)
		for _, name := range slices.Sorted(maps.Keys(devices)) {
			if gid := devices[name]["gid"]; gid != "" && devices[name]["uid"] == "" {
				add(groupsMissing, fmt.Errorf("device %q belongs to group %s, but user %q gets no supplementary groups, because %s. "+
					"If that is not the user's own group, set user = \"%s:%s\"", name, gid, user, why, user, gid))
			}
		}
	}
	return all
}

// restrictions returns the problems of a container in a project that forbids raw.lxc.
func restrictions(s site.Site, spec renderer.Spec) []inventory.Problem {
	forbids := fmt.Sprintf("project %s does not allow low-level settings", s.Project)
	all := []inventory.Problem{{Notice: shortStop, Err: fmt.Errorf("%s, so Incus kills instances one second after it has asked them to stop, "+
		"regardless of stop_signal and stop_timeout. Software that needs more time to save its data can lose data. "+
		"The image's program is also not process 1, so a daemon that outlives it keeps the instance running. To avoid this, %s", forbids, allowLowLevel)}}
	if names := emptyVariables(spec); len(names) > 0 {
		all = append(all, inventory.Problem{Notice: emptyIgnored, Err: fmt.Errorf("%s, so these empty variables are unset, or keep the image's value: %s. "+
			"To avoid this, %s", forbids, strings.Join(names, ", "), allowLowLevel)})
	}
	if len(spec.Container.Hosts) > 0 {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%s, which extra_hosts needs: remove extra_hosts, or %s", forbids, allowLowLevel)})
	}
	return all
}

// withoutGroups returns why a container can't have supplementary groups, or "" if it can.
func withoutGroups(s site.Site, spec renderer.Spec) string {
	release := make([]int, 3)
	_, err := fmt.Sscanf(s.Server.LXCVersion(), "%d.%d.%d", &release[0], &release[1], &release[2])
	switch {
	case !AllowsLowLevel(s):
		return fmt.Sprintf("project %s does not allow low-level settings", s.Project)
	case err == nil && slices.Compare(release, []int{6, 0, 6}) < 0 && !app.IsTrue(configured(s, spec, "security.privileged")):
		return fmt.Sprintf("they need LXC 6.0.6 or later, and the server has %s", s.Server.LXCVersion())
	}
	return ""
}

// Warnings returns the notices of Problems, and those that only the server's copy of the image reveals.
func (s *Setup) Warnings() []inventory.Problem {
	if s == nil {
		return nil
	}
	spec := s.specs[0]
	all := Problems(s.Site, spec, s.Image.Config)
	if why, groups := withoutGroups(s.Site, spec), s.groups(spec); why != "" && len(groups) > 0 {
		all = append(all, inventory.Problem{Notice: groupsMissing, Err: fmt.Errorf("the container's user doesn't get its supplementary groups (%s), "+
			"because %s. If the software needs one of them, add it to `user`, as in \"USER:%d\"", joinIDs(groups, ", "), why, groups[0])})
	}
	return all
}
