package container

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file decides whether a new container starts through the launcher (see the package comment), builds the launcher's settings, and produces the
// raw.lxc lines that make LXC run the launcher.

// whyNoLauncher returns the reason why a new container can't use the launcher, or "" if it can.
func (s *Setup) whyNoLauncher(spec renderer.Spec) string {
	const rawLXCKey = renderer.RawLXCKey

	switch command := s.commandLine(spec); {
	case s.launcherBinary == "":
		return fmt.Sprintf("this build of the provider has no launcher for %s. `make install` builds it for x86, ARM and RISC-V", s.Image.Architecture)
	case len(command) == 0:
		return "the command of the image is unknown"
	case lxc.SetsCommand(spec.Config[rawLXCKey] + "\n" + profileValue(s.Site, rawLXCKey)):
		return "raw.lxc sets the command"
	// Without raw.lxc, the launcher can only be started through oci.entrypoint. The server must support that key, and the user must not have set it. The
	// launcher then isn't process 1, which rules out an image with its own init system.
	case !AllowsLowLevel(s.Site) && (isInit(command) || spec.Config[renderer.CommandKey] != "" || !s.Site.Server.HasExtension("instance_oci_entrypoint")):
		return lowLevelForbiddenText(s.Site)
	}
	return ""
}

// checkLauncher returns an error if the spec uses a feature that needs the launcher although the container can't use it, or if the launcher's settings
// are too large for the environment variable that carries them.
func (s *Setup) checkLauncher(spec renderer.Spec) error {
	settings, why := s.launcherSettings(spec), s.whyNoLauncher(spec)
	usesLauncher := why == ""
	hasLineBreak := func(value string) bool { return strings.ContainsAny(value, "\r\n") }
	hasMultilineVariable := slices.ContainsFunc(slices.Collect(maps.Values(settings.Variables)), hasLineBreak)
	needsFilesOrHooks := len(settings.Hosts)+len(settings.StagedFiles)+len(settings.PostStart)+len(settings.PreStop) > 0
	configuredCommand := slices.Concat(spec.Container.Command, spec.Container.Args)

	switch size := len(launcher.Variable + "=" + settings.Text()); {
	case usesLauncher && size > launcher.MaxText:
		return tooLarge("the command, with the hooks and the variables that have line breaks,", size)
	case !usesLauncher && settings.Job != nil:
		return fmt.Errorf("a job needs the launcher, but %s", why)
	case settings.Job != nil && !hasGuestAPI(s.Site, spec):
		return errors.New("a job learns through Incus's guest API that an update is in progress. Remove security.guestapi = false")
	case !usesLauncher && len(settings.Shares) > 0:
		return fmt.Errorf("a volume on NFS or SMB needs the launcher, but %s", why)
	case !usesLauncher && len(settings.Docker.Paths) > 0:
		return fmt.Errorf("a mount of Docker's socket needs the launcher, but %s", why)
	case !usesLauncher && (hasMultilineVariable || needsFilesOrHooks || !lxc.CanPass(settings.Command)):
		return fmt.Errorf("files in a tmpfs or in a folder of the server, extra_hosts, hooks, "+
			"and text with line breaks or both kinds of quotes need the launcher, but %s", why)
	case !usesLauncher && !s.Site.Server.HasExtension(fixedStartExtension) && slices.ContainsFunc(configuredCommand, isMangledByIncus):
		return fmt.Errorf("before Incus 7.0.2 and 7.3, special characters in the command need the launcher, but %s. Put the command into a script", why)
	}
	return nil
}

// fixedStartExtension is an API extension that serves only to detect the Incus version. It arrived in the same releases (7.0.2 and 7.3) in which Incus
// began to pass all arguments unchanged, to wait for DHCP before it starts the program, and to publish the ports of a static address.
const fixedStartExtension = "network_allocations_network"

// isMangledByIncus reports whether Incus 7.0.1 would add backslashes to an argument. Incus quotes arguments for a shell, but LXC understands only quotes
// around a whole word. Parentheses have been safe since Incus 6.14.
func isMangledByIncus(argument string) bool {
	quoted := strings.NewReplacer(`\(`, "(", `\)`, ")").Replace(shellquote.Join(argument))
	return quoted != argument && quoted != "'"+argument+"'"
}

// shells exit immediately if they have no input. An App whose command is a bare shell exists for `incus exec`, so it gets the console as its input.
var shells = []string{"sh", "bash", "ash", "dash", "zsh"}

// launcherSettings builds the settings that are passed to the launcher of a new container.
func (s *Setup) launcherSettings(spec renderer.Spec) launcher.Settings {
	c := spec.Container
	settings := launcher.Settings{Command: s.commandLine(spec), Variables: map[string]string{}, Options: c.Options}
	settings.EntrypointWords, settings.RunsOneOffs = s.entrypointWords(spec), true
	if c.Options.Job != nil { // the launcher starts as root and stops the program itself, even in a restricted project
		settings.User, settings.StopSignal = s.launcherUser(spec), s.stopSignal(spec)
		settings.StopSeconds = int(cmp.Or(s.App.Lifecycle.StopTimeout, retry.StopTimeout).Seconds())
	}
	settings.Shares = withoutMountOptions(settings.Shares)
	settings.AwaitsAddress = !s.Site.Server.HasExtension(fixedStartExtension) && s.networks.gateway != ""
	settings.NameServer = s.StaticGateway().Addr()
	s.addDefaultVariables(spec, &settings)
	s.correctReusedVariables(spec, &settings) // the server's copy of the image may have the variables of another image with the same files
	isBareShell := len(settings.Command) == 1 && slices.Contains(shells, path.Base(settings.Command[0]))
	settings.Stdin = settings.Stdin || (!s.App.IsService() && isBareShell)
	for name, value := range specVariables(spec) {
		if !incusCanPass(value) {
			settings.Variables[name] = value
		}
	}

	// Without raw.lxc, LXC's init starts the launcher as the container's user instead of root. The launcher then can neither drop capabilities nor add
	// groups, and the remaining settings don't apply.
	if !AllowsLowLevel(s.Site) {
		settings.DroppedCaps, settings.Groups = 0, nil
		return settings
	}

	settings.User, settings.Dir = s.launcherUser(spec), cmp.Or(c.WorkingDir, configValue(s.Site, spec, "oci.cwd"), s.imageProcess.workDir)
	// With Init, the launcher stays process 1. The user asks for that with c.Init, and an App type with c.PrefersInit.
	settings.Init = (c.Init || c.PrefersInit) && !isInit(settings.Command)
	if settings.RestartOnFailure { // `restart: on-failure`: an exit after the stop signal must not count as a failure
		settings.StopSignal = s.stopSignal(spec)
	}
	if containerPath := s.pathLackingUsrBin(spec); containerPath != "" {
		settings.Variables["PATH"] = containerPath
	}

	s.addNetworkModeSettings(spec, &settings)
	s.addWatcher(spec, &settings)
	// An instance with clients gets an LXC hook (natLines) that can make them wait during an update. HoldsRelays tells later applies that this launcher can
	// also do that on ports that an Incus proxy device relays without NAT.
	settings.HoldsRelays = s.HasClients
	// A service with its own name servers keeps them, because the launcher could forward to only one of them.
	settings.DockerDNS = s.App.IsService() && configValue(s.Site, spec, "oci.dns.nameservers") == ""
	settings.AwaitsDevices = slices.ContainsFunc(slices.Collect(maps.Values(spec.Devices)), isRequiredHostDevice)
	settings.Daemon = settings.Init && c.Init && !s.App.IsService() // the program may move itself to the background

	if c.User == "" { // if a user is configured, the launcher looks up that user's groups itself
		settings.UserGroups = s.supplementaryGroups(spec)
	}
	for _, host := range c.Hosts {
		settings.Hosts = append(settings.Hosts, strings.Replace(host.Address, renderer.HostGateway, s.networks.gateway, 1)+"\t"+host.Name)
	}
	for _, f := range spec.Files {
		if f.ReadOnly {
			settings.ReadOnly = append(settings.ReadOnly, f.Path)
		}
	}
	return settings
}

// addWatcher enables the watcher, a second process that runs the health checks inside the container. That needs raw.lxc: without it, LXC's
// init is process 1, and would wait for the watcher to exit. The provider's own agents (backup, Docker socket, monitor) need no watcher.
func (s *Setup) addWatcher(spec renderer.Spec, settings *launcher.Settings) {
	if app.IsAgent(s.App.Config) {
		return
	}
	settings.HeedsFence = s.App.IsService() // it won't start the program if the stack was moved elsewhere while this node was offline
	if settings.Job != nil {                // a job has no health check and no clients
		return
	}

	settings.HasWatcher = true
	// An instance keeps its launcher when the provider is upgraded, so the next two fields tell later applies what this launcher can do.
	settings.TakesTurns = true // it keeps an update's health check and the watcher's from running at the same time
	settings.HeedsHold = true
	settings.HaltSignal = s.stopSignal(spec)
	// Don't report an instance as ready if an evacuation may move it: `incus cluster restore` would mistake it for a stopped one, and not move it back.
	settings.HidesReady = s.Site.Mode == fleet.Cluster && configValue(s.Site, spec, "cluster.evacuate") != "stop"
	if appCheck := s.App.Health; s.App.IsService() && appCheck != nil && appCheck.Exec != nil {
		settings.Healthcheck = s.App.Reveal(appCheck.Exec.Command...) // Reveal fills in secrets
	}
}

// addDefaultVariables makes the launcher set the variables that the user hasn't set and that Incus gets wrong. Incus sets TERM, and takes HOME from the
// image's user even if the image defines HOME. Up to 7.0.1 and 7.3, Incus also drops the image's empty variables.
func (s *Setup) addDefaultVariables(spec renderer.Spec, settings *launcher.Settings) {
	// Prefer the image's configuration from the registry. Without it, only HOSTNAME is taken from the server's copy of the image.
	imageVariables := map[string]string{"HOSTNAME": s.imageProcess.variables["HOSTNAME"]}
	if s.Image.Config != nil {
		imageVariables = s.Image.Config.Env
	}

	for name, value := range imageVariables {
		if value == "" && s.Image.Config != nil && !s.userSetsVariable(spec, name) && !slices.Contains(settings.Unset, name) {
			settings.Variables[name] = ""
		}
	}
	for _, name := range []string{"HOSTNAME", "TERM", "HOME"} {
		switch {
		case s.userSetsVariable(spec, name):
		case imageVariables[name] != "":
			settings.Variables[name] = imageVariables[name]
		case name != "HOME" || s.App.IsService() || spec.Container.NamesUser():
			// The launcher computes the value at startup. Outside a stack, Incus's HOME is kept unless the user is given by name.
			settings.DerivedVars = append(settings.DerivedVars, name)
		}
	}
}

// userSetsVariable reports whether the spec or a profile sets an environment variable.
func (s *Setup) userSetsVariable(spec renderer.Spec, name string) bool {
	_, given := specVariables(spec)[name]
	return given || profileValue(s.Site, "environment."+name) != ""
}

// pathLackingUsrBin returns the container's PATH if it lacks /usr/bin, and "" otherwise. LXC 6.0 runs its hooks, such as the lxcfs hook, on the server but
// with the container's PATH, so they would not find the server's programs. In that case LXC gets a standard PATH, and the launcher restores the
// container's own.
func (s *Setup) pathLackingUsrBin(spec renderer.Spec) string {
	searchPath := cmp.Or(specVariables(spec)["PATH"], profileValue(s.Site, "environment.PATH"), s.imageProcess.variables["PATH"])
	if slices.Contains(strings.Split(searchPath, ":"), "/usr/bin") {
		return ""
	}
	return searchPath
}

// specVariables returns all environment variables of a spec, including those that spec.Hidden keeps apart because they have a secret or a line break.
func specVariables(spec renderer.Spec) map[string]string {
	all := map[string]string{}
	for key, value := range spec.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			all[name] = value
		}
	}
	maps.Copy(all, spec.Hidden)
	return all
}

// incusCanPass reports whether Incus can pass a value in an environment variable. Incus 7.0.2 drops empty values and rejects line breaks.
func incusCanPass(value string) bool { return value != "" && !strings.ContainsAny(value, "\r\n") }

// configureLauncher stores the launcher's settings in config, and returns the raw.lxc lines that start the launcher. It returns nil if the container
// can't use the launcher. Where possible, the oci.* keys keep describing the image's program rather than the launcher.
func (s *Setup) configureLauncher(spec renderer.Spec, config map[string]string) []string {
	if s.whyNoLauncher(spec) != "" {
		return nil
	}

	settings := s.launcherSettings(spec)
	identityLines := applyIdentity(spec, config, &settings) // the host name, and the variables that differ between instances
	config[launcher.Key] = settings.Text()
	// Make the launcher the command in oci.entrypoint in two cases. Without raw.lxc, there is no other way to start it. And Incus 7.0.2 won't start the
	// instance if that key has a command that LXC can't pass.
	if !AllowsLowLevel(s.Site) || !lxc.CanPass(settings.Command) {
		config[renderer.CommandKey] = cmp.Or(spec.Config[renderer.CommandKey], launcher.Path)
	}

	if settings.Job != nil && !AllowsLowLevel(s.Site) { // only root may use the guest API
		config["oci.uid"], config["oci.gid"] = "0", "0"
	}

	lines := []string{lxc.MainProcess([]string{launcher.Path})}
	if settings.User != "" { // the launcher starts as root, and switches to the user itself
		lines = append(lines, "lxc.init.uid = 0", "lxc.init.gid = 0")
	}
	if settings.Dir != "" { // the working directory may not exist yet
		lines = append(lines, "lxc.init.cwd = /")
	}
	if s.pathLackingUsrBin(spec) != "" {
		lines = append(lines, "lxc.environment = PATH="+renderer.ServerPath)
	}

	// Incus sets this sysctl after it has applied the user's value, so repeat the user's value in raw.lxc.
	const lowPorts = "sysctl.net.ipv4.ip_unprivileged_port_start"
	if port, err := strconv.Atoi(configValue(s.Site, spec, "linux."+lowPorts)); err == nil {
		lines = append(lines, fmt.Sprintf("lxc.%s = %d", lowPorts, port))
	}

	if !app.IsAgent(config) && configValue(s.Site, spec, "oci.dns.search") == "" {
		lines = append(lines, launcher.ServerResolvConfLine)
	}

	options := spec.Container.Options
	return slices.Concat(lines, identityLines, s.sharedNetworkLines(spec), lxc.ShareLines(options.Shares), onFailureHookLines(options), s.natLines())
}

// Files returns the files that a new container needs besides those of its spec.
func (s *Setup) Files(spec renderer.Spec) (all []renderer.File) {
	if s == nil {
		return nil
	}
	if addsDockerEnv(s.App) {
		all = append(all, renderer.File{Path: DockerEnv, Mode: 0o755})
	}
	if s.needsRunMarker(spec) {
		all = append(all, renderer.File{Path: renderer.KeepsRun})
	}
	if s.whyNoLauncher(spec) == "" {
		// With ForUser, the container's user owns the file, so that a launcher that doesn't start as root can still set the file's
		// modification time. The launcher starts as root only if its settings name a user to switch to.
		all = append(all, renderer.File{Path: launcher.Path, Content: s.launcherBinary, Mode: 0o755, ForUser: s.launcherSettings(spec).User == ""})
	}
	return all
}

// needsRunMarker reports whether a service needs the file renderer.KeepsRun, which stops Incus from covering an empty /run with a tmpfs. The service
// then keeps the image's /run and its owner, as in Docker. With a read-only root file system, the tmpfs is more useful.
func (s *Setup) needsRunMarker(spec renderer.Spec) bool {
	alreadyPresent := slices.ContainsFunc(spec.Files, func(f renderer.File) bool { return f.Path == renderer.KeepsRun })
	return s.App.IsService() && !alreadyPresent && !strings.Contains(spec.Config[renderer.RawLXCKey], renderer.ReadOnlyRoot)
}
