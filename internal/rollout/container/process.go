package container

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lxc"
)

// process is how the image runs if a spec overrides nothing. Fields are empty if they are unknown.
type process struct {
	command []string
	signal  string
	user    account
}

// readProcess reads the server's copy of the image, in which Incus has looked up the user. If that fails, it also returns what the registry says.
func readProcess(ctx context.Context, server Incus, img image.Image) (process, error) {
	var p process
	if c := img.Config; c != nil {
		p.command, p.signal = slices.Concat(c.Entrypoint, c.Command), c.StopSignal
	}
	kept, err := server.GetImageRuntime(ctx, img.Fingerprint)
	if err != nil {
		return p, err
	}
	return process{
		command: kept.Args, signal: cmp.Or(p.signal, kept.Annotations["org.opencontainers.image.stopSignal"]),
		user: account{uid: kept.UID, gid: kept.GID, groups: kept.Groups},
	}, nil
}

// initPrograms are the programs that Incus 7.0 always runs as process 1.
var initPrograms = []string{"/init", "/sbin/init", "/s6-init", "/usr/bin/init"}

var shellVariable = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// command returns the command that starts the main process, or nil if it is unknown. If a shell has to decode the arguments, env restores
// the variables that dash drops, such as "discovery.type".
func (s *Setup) command(spec renderer.Spec) []string {
	command := s.arguments(spec)
	hidden, passed := hiddenVariables(spec)
	if !lxc.NeedsShell(command) && len(passed) == 0 {
		return command
	}
	variables := map[string]string{}
	if s.Image.Config != nil {
		maps.Copy(variables, s.Image.Config.Env)
	}
	maps.Copy(hidden, spec.Config)
	for key, value := range hidden {
		if name, ok := strings.CutPrefix(key, "environment."); ok {
			variables[name] = value
		}
	}
	dropped := passed
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !shellVariable.MatchString(name) {
			dropped = append(dropped, name+"="+variables[name])
		}
	}
	if len(dropped) == 0 {
		return command
	}
	return slices.Concat([]string{"/usr/bin/env", "--"}, dropped, command)
}

// arguments returns the program and the arguments of the main process, or nil if they are unknown.
func (s *Setup) arguments(spec renderer.Spec) []string {
	c := spec.Container
	line := spec.Config[renderer.CommandKey]
	switch {
	case line != "":
	case len(c.Command) > 0:
		return slices.Concat(c.Command, c.Args)
	case c.Args != nil && s.Image.Config != nil:
		return slices.Concat(s.Image.Config.Entrypoint, c.Args)
	default:
		if line = fromProfiles(s.Site, renderer.CommandKey); line == "" {
			return s.process.command
		}
	}
	command, err := shellquote.Split(line)
	if err != nil {
		return nil // Incus reports that at the start
	}
	return command
}

// underInit reports whether the provider leaves the choice of process 1 to Incus, which usually takes LXC's init.
func (s *Setup) underInit(spec renderer.Spec) bool {
	c := spec.Container
	return c.Init || c.PrefersInit && !lxc.InitKillsAfter(c.StopSignal) || len(s.command(spec)) == 0 ||
		lxc.SetsCommand(spec.Config[renderer.SignalKey]+"\n"+fromProfiles(s.Site, renderer.SignalKey))
}

// signal returns the stop signal: the user's, else the App type's, else the image's, else SIGTERM. Under LXC's init, SIGINT takes the
// place of a default signal that would leave the software only one second.
func (s *Setup) signal(spec renderer.Spec) string {
	standard := cmp.Or(lxc.Signal(s.process.signal), "SIGTERM")
	command := s.arguments(spec)
	isInit := len(command) > 0 && slices.Contains(initPrograms, command[0])
	if s.underInit(spec) && !isInit && lxc.InitKillsAfter(standard) {
		standard = "SIGINT"
	}
	return cmp.Or(spec.Container.StopSignal, standard)
}

// check returns an error if the image or the networks lack something that a spec needs.
func (s *Setup) check(spec renderer.Spec) error {
	for _, p := range Problems(s.Site, spec, s.Image.Config) {
		if p.Notice == "" {
			return p.Err
		}
	}
	if s.networks.gateway == "" && slices.ContainsFunc(spec.Container.Hosts, func(h renderer.Host) bool { return h.Address == renderer.HostGateway }) {
		return errors.New("extra_hosts uses host-gateway, but the instance is on no managed bridge with an address. Write the address of the server instead")
	}
	return nil
}
