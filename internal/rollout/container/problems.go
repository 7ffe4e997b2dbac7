package container

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Titles of warnings.
const (
	shortStopTitle     = "Short stop timeout"
	noLauncherTitle    = "Started without the launcher"
	groupsMissingTitle = "Supplementary groups are missing"
)

// lowLevelHint is the advice in messages about a project that forbids "low-level" settings. The provider needs one of them, raw.lxc, to make a container
// behave as it would in Docker.
const lowLevelHint = "set restricted.containers.lowlevel = allow on the project"

// Problems returns errors and warnings about the ways in which a new container would not run as its spec and its image specify. image is nil if the
// image's configuration is unknown. A Problem without a WarningTitle is an error.
func Problems(target site.Site, spec renderer.Spec, image *app.ImageConfig) []inventory.Problem {
	all := slices.Concat(networkModeProblems(target, spec), shareProblems(target, spec))
	add := func(warningTitle string, err error) {
		all = append(all, inventory.Problem{WarningTitle: warningTitle, Err: err})
	}

	c := spec.Container
	switch {
	case c.Args == nil || len(c.Command) > 0: // no `args` have to be appended to the image's entrypoint
	case image == nil:
		add("", errors.New("`args` needs the entrypoint of the image, but the provider can't read the image's configuration from a registry. "+
			"Check that the machine that runs Terraform can reach the registry and that the registry still has this build, or set `command` to the entrypoint"))
	case len(image.Entrypoint) == 0 && (len(c.Args) == 0 || c.Args[0] == ""):
		add("", errors.New("the image has no entrypoint, so `args` must begin with a program"))
	}
	if err := checkSizes(spec); err != nil {
		add("", err)
	}
	if AllowsLowLevel(target) {
		return all
	}

	// The remaining problems arise only in a project that forbids raw.lxc.
	all = append(all, restrictedProjectProblems(target, spec)...)
	user := c.User
	if image != nil {
		user = cmp.Or(user, image.User)
	}
	// Without raw.lxc, such a user gets no supplementary groups, and so may lose access to a device that is assigned to a group but not to a user.
	isNonRootWithoutGroup := !strings.Contains(user, ":") && !slices.Contains([]string{"", "0", "root"}, user)
	if why := lowLevelForbiddenText(target); isNonRootWithoutGroup {
		devices := expandedDevices(target, spec)
		for _, name := range slices.Sorted(maps.Keys(devices)) {
			if gid := devices[name]["gid"]; gid != "" && devices[name]["uid"] == "" {
				add(groupsMissingTitle, fmt.Errorf("device %q belongs to group %s, but user %q gets no supplementary groups, because %s. "+
					"If that is not the user's own group, set user = \"%s:%s\"", name, gid, user, why, user, gid))
			}
		}
	}
	return all
}

// restrictedProjectProblems returns the features that a container loses in a project that forbids raw.lxc.
func restrictedProjectProblems(target site.Site, spec renderer.Spec) []inventory.Problem {
	cause := lowLevelForbiddenText(target)
	all := []inventory.Problem{{WarningTitle: shortStopTitle, Err: fmt.Errorf("%s, so Incus kills instances one second after it has asked them to stop, "+
		"regardless of stop_signal and stop_timeout. Software that needs more time to save its data can lose data. "+
		"The image's program is also not process 1, so a daemon that outlives it keeps the instance running. To avoid this, %s", cause, lowLevelHint)}}

	if o := spec.Container.Options; o.DroppedCaps != 0 || len(o.Groups) > 0 { // cap_drop or group_add
		all = append(all, inventory.Problem{
			WarningTitle: "Compose keys without effect", Err: fmt.Errorf("%s, which cap_drop and group_add need. To avoid this, %s", cause, lowLevelHint),
		})
	}
	if r := spec.Container.Options.Resolver; len(r.Servers)+len(r.Search) > 0 {
		all = append(all, inventory.Problem{
			WarningTitle: "Compose keys without effect", Err: fmt.Errorf("%s, which dns and dns_search may need. To avoid this, %s", cause, lowLevelHint),
		})
	}
	if slices.ContainsFunc(spec.Files, func(f renderer.File) bool { return f.ReadOnly }) {
		all = append(all, inventory.Problem{
			WarningTitle: "Compose keys without effect",
			Err:          fmt.Errorf("%s, so root can change its copy of a file with :ro. To avoid this, %s", cause, lowLevelHint),
		})
	}
	if readOnlyTmpfs := spec.Container.Options.ReadOnlyTmpfs; len(readOnlyTmpfs) > 0 {
		all = append(all, inventory.Problem{
			WarningTitle: "Compose keys without effect", Err: fmt.Errorf("%s, so a read-only tmpfs may be writable. To avoid this, %s", cause, lowLevelHint),
		})
	}
	if len(spec.Container.Hosts) > 0 {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%s, which extra_hosts needs: remove extra_hosts, or %s", cause, lowLevelHint)})
	}
	return all
}

func lowLevelForbiddenText(target site.Site) string {
	return fmt.Sprintf("project %s does not allow low-level settings", target.Project)
}

// checkSizes returns an error if an environment variable or the command is larger than Linux can pass to a program.
func checkSizes(spec renderer.Spec) error {
	all := specVariables(spec)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if size := len(name + "=" + all[name]); size > launcher.MaxText {
			return tooLarge("the variable "+name, size)
		}
	}
	if size := len(strings.Join(slices.Concat(spec.Container.Command, spec.Container.Args), " ")); size > launcher.MaxText {
		return tooLarge("the command", size)
	}
	return nil
}

func tooLarge(what string, size int) error {
	return fmt.Errorf("%s has %d bytes, but Linux passes at most %d to a program. Put the text into a file", what, size, launcher.MaxText)
}

// Warnings returns the warnings of Problems, plus those that can be detected only once the image is on the server.
func (s *Setup) Warnings() []inventory.Problem {
	if s == nil {
		return nil
	}

	spec := s.specs[0] // the first replica stands for all
	all := Problems(s.Site, spec, s.Image.Config)
	if why := s.whyNoLauncher(spec); why != "" {
		all = append(all, inventory.Problem{WarningTitle: noLauncherTitle, Err: fmt.Errorf("%s. So the program gets a terminal as its input, and neither "+
			"empty variables nor supplementary groups. Incus gives up on it after ten restarts in a minute. "+
			"In a stack, cap_drop, security_opt, umask and on-failure have no effect", why)})
	}
	if uid, _ := s.User(spec); uid != 0 && !AllowsLowLevel(s.Site) && len(s.supplementaryGroups(spec)) > 0 {
		err := fmt.Errorf("the container's user doesn't get its supplementary groups (%s), "+
			"because %s. If the software needs one of them, add it to `user`, as in \"USER:%s\"",
			strings.Join(s.supplementaryGroups(spec), ", "), lowLevelForbiddenText(s.Site), s.supplementaryGroups(spec)[0])
		all = append(all, inventory.Problem{WarningTitle: groupsMissingTitle, Err: err})
	}
	return all
}
