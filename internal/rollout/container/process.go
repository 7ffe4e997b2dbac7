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

// This file determines the command and the stop signal of a container's main process, from the spec, the profiles and the image's defaults.

// imageProcess describes the main process as the image defines it, before any override from a spec. Unknown fields are empty.
type imageProcess struct {
	command        []string
	stopSignal     string
	workDir        string
	variables      map[string]string
	user           launcher.Account
	isComplete     bool     // all fields are known; otherwise at most command and stopSignal are
	staleVariables []string // names of the variables that are wrong in the server's copy of the image, if that copy has the settings of another image
}

// readImageProcess reads the process from the server's copy of the image, in which Incus has already resolved the user to numeric IDs. If that fails, it
// returns the error together with the command and the stop signal from the registry.
func readImageProcess(ctx context.Context, server Incus, img image.Image) (imageProcess, error) {
	var p imageProcess
	if c := img.Config; c != nil {
		p.command, p.stopSignal = slices.Concat(c.Entrypoint, c.Command), c.StopSignal
	}
	stored, err := server.GetImageRuntime(ctx, img.Fingerprint)
	if err != nil {
		return p, err
	}

	command := stored.Args
	if len(command) > 0 && command[0] == "" { // Incus keeps the empty word of ENTRYPOINT [""]
		command = command[1:]
	}
	return imageProcess{
		command: command, stopSignal: cmp.Or(p.stopSignal, stored.Annotations["org.opencontainers.image.stopSignal"]),
		workDir: stored.Cwd, variables: stored.Env, user: launcher.Account{UID: stored.UID, GID: stored.GID, Groups: stored.Groups}, isComplete: true,
	}, nil
}

// isInit reports whether a command is a known init program, which Incus 7.0 always runs as process 1.
func isInit(command []string) bool {
	return len(command) > 0 && slices.Contains([]string{"/init", "/sbin/init", "/s6-init", "/usr/bin/init"}, command[0])
}

// commandLine returns the program and the arguments of the main process, or nil if they are unknown. In order of precedence, they come from
// oci.entrypoint in the spec, the spec's command and args, oci.entrypoint in a profile, or the image.
func (s *Setup) commandLine(spec renderer.Spec) []string {
	c := spec.Container
	line := spec.Config[renderer.CommandKey]
	switch {
	case line != "": // split below
	case len(c.Command) > 0:
		return slices.Concat(c.Command, c.Args)
	case c.Args != nil && s.Image.Config != nil:
		return slices.Concat(s.Image.Config.Entrypoint, c.Args)
	default:
		if line = profileValue(s.Site, renderer.CommandKey); line == "" {
			return s.imageProcess.command
		}
	}

	command, err := shellquote.Split(line)
	if err != nil {
		return nil // Incus reports the syntax error when the instance starts
	}
	return command
}

// entrypointWords returns how many words of the command line stay if `homelabops run` gives another command. The `command` of an App is its whole
// command line, so only a service has an entrypoint of its own.
func (s *Setup) entrypointWords(spec renderer.Spec) int {
	switch c := spec.Container; {
	case c.HasNoEntrypoint:
		return 0
	case len(c.Command) > 0 && s.App.IsService():
		return len(c.Command)
	}
	return s.Image.Config.EntrypointWordsIn(s.commandLine(spec))
}

// stopSignal returns the signal that stops the container: the user's, else the App type's, else the image's, else SIGTERM.
//
// Process 1 is normally the launcher, the provider's wrapper around the program. A container that can't use the launcher gets LXC's init instead, unless
// its command is an init program itself. LXC's init kills all processes one second after SIGTERM or SIGPWR, which leaves no time for a clean shutdown.
// In that case, SIGINT replaces these two signals, unless the user or the App type has chosen them.
func (s *Setup) stopSignal(spec renderer.Spec) string {
	defaultSignal := cmp.Or(lxc.Signal(s.imageProcess.stopSignal), "SIGTERM")
	if s.whyNoLauncher(spec) != "" && !isInit(s.commandLine(spec)) && lxc.InitKillsAfter(defaultSignal) {
		defaultSignal = "SIGINT"
	}
	chosen := spec.Container.StopSignal
	return cmp.Or(lxc.Signal(strings.TrimPrefix(chosen, "SIG")), chosen, defaultSignal) // the chosen signal may be a number
}

// validate returns an error if the image or the networks lack something that a spec needs.
func (s *Setup) validate(spec renderer.Spec) error {
	for _, p := range Problems(s.Site, spec, s.Image.Config) {
		if isError := p.WarningTitle == ""; isError {
			return p.Err
		}
	}
	if s.networks.gateway == "" && slices.ContainsFunc(spec.Container.Hosts, func(h renderer.Host) bool { return h.Address == renderer.HostGateway }) {
		return errors.New("extra_hosts uses host-gateway, but the instance is on no managed bridge with an address. Write the address of the server instead")
	}
	return cmp.Or(s.checkNetworkMode(spec), s.checkLauncher(spec))
}
