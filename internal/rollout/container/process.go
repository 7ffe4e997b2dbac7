package container

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
)

// process is how the image runs if a spec overrides nothing. Fields are empty if they are unknown.
type process struct {
	command   []string
	signal    string
	dir       string
	variables map[string]string
	user      launcher.Account
	complete  bool     // it is from the server
	outdated  []string // the variables that are wrong in the server's copy of a reused image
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

	command := kept.Args
	if len(command) > 0 && command[0] == "" { // Incus keeps ENTRYPOINT [""]
		command = command[1:]
	}
	return process{
		command: command, signal: cmp.Or(p.signal, kept.Annotations["org.opencontainers.image.stopSignal"]),
		dir: kept.Cwd, variables: kept.Env, user: launcher.Account{UID: kept.UID, GID: kept.GID, Groups: kept.Groups}, complete: true,
	}, nil
}

// isInit reports whether Incus 7.0 always runs a command as process 1.
func isInit(command []string) bool {
	return len(command) > 0 && slices.Contains([]string{"/init", "/sbin/init", "/s6-init", "/usr/bin/init"}, command[0])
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

// signal returns the stop signal: the user's, else the App type's, else the image's, else SIGTERM. Under LXC's init, SIGINT takes the
// place of a default signal that would leave the software only one second.
func (s *Setup) signal(spec renderer.Spec) string {
	standard := cmp.Or(lxc.Signal(s.process.signal), "SIGTERM")
	if s.withoutLauncher(spec) != "" && !isInit(s.arguments(spec)) && lxc.InitKillsAfter(standard) {
		standard = "SIGINT"
	}
	chosen := spec.Container.StopSignal
	return cmp.Or(lxc.Signal(strings.TrimPrefix(chosen, "SIG")), chosen, standard) // it may be a number
}

// check returns an error if the image or the networks lack something that a spec needs.
func (s *Setup) check(spec renderer.Spec) error {
	for _, p := range Problems(s.Site, spec, s.Image.Config) {
		if p.WarningTitle == "" {
			return p.Err
		}
	}
	if s.networks.gateway == "" && slices.ContainsFunc(spec.Container.Hosts, func(h renderer.Host) bool { return h.Address == renderer.HostGateway }) {
		return errors.New("extra_hosts uses host-gateway, but the instance is on no managed bridge with an address. Write the address of the server instead")
	}
	return cmp.Or(s.checkMode(spec), s.checkLauncher(spec))
}
