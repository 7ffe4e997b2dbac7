package container

import (
	"cmp"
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
)

// withoutLauncher returns why a new container can't start with the launcher; empty if it can.
func (s *Setup) withoutLauncher(spec renderer.Spec) string {
	switch command := s.arguments(spec); {
	case s.launcher == "":
		return fmt.Sprintf("this build of the provider has no launcher for %s. `make install` builds it for x86, ARM and RISC-V", s.Image.Architecture)
	case len(command) == 0:
		return "the command of the image is unknown"
	case lxc.SetsCommand(spec.Config[renderer.SignalKey] + "\n" + fromProfiles(s.Site, renderer.SignalKey)):
		return "raw.lxc sets the command"
	case !AllowsLowLevel(s.Site) && (isInit(command) || spec.Config[renderer.CommandKey] != "" || !s.Site.Server.HasExtension("instance_oci_entrypoint")):
		return forbidsLowLevel(s.Site)
	}
	return ""
}

// checkLauncher returns an error if a setting would be lost.
func (s *Setup) checkLauncher(spec renderer.Spec) error {
	settings, why := s.settings(spec), s.withoutLauncher(spec)
	breaks := slices.ContainsFunc(slices.Collect(maps.Values(settings.Variables)), func(value string) bool { return strings.ContainsAny(value, "\r\n") })
	written := slices.Concat(spec.Container.Command, spec.Container.Args)
	switch size := len(launcher.Variable + "=" + settings.Text()); {
	case why == "" && size > launcher.MaxText:
		return tooLarge("the command, with the hooks and the variables that have line breaks,", size)
	case why != "" && len(settings.Shares) > 0:
		return fmt.Errorf("a volume on NFS or SMB needs the launcher, but %s", why)
	case why != "" && len(settings.Docker.Paths) > 0:
		return fmt.Errorf("a mount of Docker's socket needs the launcher, but %s", why)
	case why != "" && (breaks || len(settings.Hosts)+len(settings.Staged)+len(settings.PostStart)+len(settings.PreStop) > 0 || !lxc.CanPass(settings.Command)):
		return fmt.Errorf("files in a tmpfs or in a folder of the server, extra_hosts, hooks, "+
			"and text with line breaks or both kinds of quotes need the launcher, but %s", why)
	case why != "" && !s.Site.Server.HasExtension(keepsArguments) && slices.ContainsFunc(written, getsBackslashes):
		return fmt.Errorf("before Incus 7.0.2 and 7.3, special characters in the command need the launcher, but %s. Put the command into a script", why)
	}
	return nil
}

// keepsArguments is an API extension that came with the releases of Incus that pass all arguments unchanged, and wait for DHCP.
const keepsArguments = "network_allocations_network"

// getsBackslashes reports whether Incus 7.0.1 changes an argument. It quotes the argument for a shell, but LXC knows only quotes
// around a whole word. Since 6.14, parentheses are safe.
func getsBackslashes(argument string) bool {
	quoted := strings.NewReplacer(`\(`, "(", `\)`, ")").Replace(shellquote.Join(argument))
	return quoted != argument && quoted != "'"+argument+"'"
}

// shells end at once without an input. An App that runs nothing else is there for `incus exec`.
var shells = []string{"sh", "bash", "ash", "dash", "zsh"}

// settings returns what the launcher needs to know.
func (s *Setup) settings(spec renderer.Spec) launcher.Settings {
	c := spec.Container
	l := launcher.Settings{Command: s.arguments(spec), Variables: map[string]string{}, Options: c.Options}
	l.Shares = withoutOptions(l.Shares)
	l.AwaitsAddress = !s.Site.Server.HasExtension(keepsArguments) && s.networks.gateway != ""
	s.derive(spec, &l)
	s.correctVariables(spec, &l)
	l.Stdin = l.Stdin || (!s.App.IsService() && len(l.Command) == 1 && slices.Contains(shells, path.Base(l.Command[0])))
	for name, value := range variables(spec) {
		if !incusPasses(value) {
			l.Variables[name] = value
		}
	}
	if !AllowsLowLevel(s.Site) { // LXC's init starts the launcher, as the user
		l.Dropped, l.Groups = 0, nil
		return l
	}
	l.User, l.Dir = s.user(spec), cmp.Or(c.WorkingDir, configured(s.Site, spec, "oci.cwd"), s.process.dir)
	l.Init = (c.Init || c.PrefersInit) && !isInit(l.Command)
	if l.OnFailure {
		l.StopSignal = s.signal(spec)
	}
	if own := s.unusualPath(spec); own != "" {
		l.Variables["PATH"] = own
	}
	s.completeMode(spec, &l)
	s.addWatcher(spec, &l)
	l.HoldsRelays = s.HasClients
	l.DockerDNS = s.usesDockerDNS(spec)
	l.FormerDNS = s.formerDNS
	l.AwaitsDevices = slices.ContainsFunc(slices.Collect(maps.Values(spec.Devices)), isPlugged)
	l.Daemon = l.Init && c.Init && !s.App.IsService()
	if c.User == "" { // otherwise the launcher looks them up
		l.Groups = slices.Concat(l.Groups, s.groups(spec))
	}
	for _, host := range c.Hosts {
		l.Hosts = append(l.Hosts, strings.Replace(host.Address, renderer.HostGateway, s.networks.gateway, 1)+"\t"+host.Name)
	}
	for _, f := range spec.Files {
		if f.ReadOnly {
			l.ReadOnly = append(l.ReadOnly, f.Path)
		}
	}
	return l
}

// addWatcher needs the program as process 1, because LXC's init would wait for the watcher. The provider's own agents need none.
func (s *Setup) addWatcher(spec renderer.Spec, l *launcher.Settings) {
	if app.IsAgent(s.App.Config) {
		return
	}

	l.Watched = true
	l.TakesTurns = true
	l.HeedsFence = s.App.IsService()
	l.HaltSignal = s.signal(spec)
	l.HidesReady = s.Site.Mode == fleet.Cluster && configured(s.Site, spec, "cluster.evacuate") != "stop"
	if own := s.App.Health; s.App.IsService() && own != nil && own.Exec != nil {
		l.Healthcheck = s.App.Reveal(own.Exec.Command...)
	}
}

// derive completes the variables that the user hasn't set. Incus sets TERM, and takes HOME from the image's user even if the image has a value.
// Up to 7.0.1 and 7.3, it also drops the image's empty variables.
func (s *Setup) derive(spec renderer.Spec, l *launcher.Settings) {
	ofImage := map[string]string{"HOSTNAME": s.process.variables["HOSTNAME"]}
	if s.Image.Config != nil {
		ofImage = s.Image.Config.Env
	}

	for name, value := range ofImage {
		if value == "" && s.Image.Config != nil && !s.setsVariable(spec, name) && !slices.Contains(l.Unset, name) {
			l.Variables[name] = ""
		}
	}
	for _, name := range []string{"HOSTNAME", "TERM", "HOME"} {
		switch {
		case s.setsVariable(spec, name):
		case ofImage[name] != "":
			l.Variables[name] = ofImage[name]
		case name != "HOME" || s.App.IsService() || spec.Container.NamesUser():
			l.Derived = append(l.Derived, name)
		}
	}
}

// setsVariable reports whether the user has given a variable a value.
func (s *Setup) setsVariable(spec renderer.Spec, name string) bool {
	_, given := variables(spec)[name]
	return given || fromProfiles(s.Site, "environment."+name) != ""
}

// unusualPath returns the container's PATH if the server's programs are not in it. LXC 6.0 runs its hooks, such as that of lxcfs, on the server
// but with that PATH. So LXC gets another one, and the launcher sets this one.
func (s *Setup) unusualPath(spec renderer.Spec) string {
	own := cmp.Or(variables(spec)["PATH"], fromProfiles(s.Site, "environment.PATH"), s.process.variables["PATH"])
	if slices.Contains(strings.Split(own, ":"), "/usr/bin") {
		return ""
	}
	return own
}

// variables returns all variables of a spec.
func variables(spec renderer.Spec) map[string]string {
	all := map[string]string{}
	for key, value := range spec.Config {
		if name, is := strings.CutPrefix(key, "environment."); is {
			all[name] = value
		}
	}
	maps.Copy(all, spec.Hidden)
	return all
}

// incusPasses reports whether a variable can have a value. Incus 7.0.2 stores no empty values, and refuses line breaks.
func incusPasses(value string) bool { return value != "" && !strings.ContainsAny(value, "\r\n") }

// launch makes a new container start with the launcher. It returns the lines of raw.lxc for that. The oci.* keys go on describing the program.
func (s *Setup) launch(spec renderer.Spec, config map[string]string) []string {
	if s.withoutLauncher(spec) != "" {
		return nil
	}
	settings := s.settings(spec)
	personal := personalize(spec, config, &settings)
	config[launcher.Key] = settings.Text()
	if !AllowsLowLevel(s.Site) || !lxc.CanPass(settings.Command) { // Incus 7.0.2 would refuse to start
		config[renderer.CommandKey] = cmp.Or(spec.Config[renderer.CommandKey], launcher.Path)
	}
	lines := []string{lxc.MainProcess([]string{launcher.Path})}
	if settings.User != "" {
		lines = append(lines, "lxc.init.uid = 0", "lxc.init.gid = 0")
	}
	if settings.Dir != "" { // it may not exist yet
		lines = append(lines, "lxc.init.cwd = /")
	}
	if s.unusualPath(spec) != "" {
		lines = append(lines, "lxc.environment = PATH="+renderer.ServerPath)
	}
	const lowPorts = "sysctl.net.ipv4.ip_unprivileged_port_start" // Incus sets it after the user's value
	if port, err := strconv.Atoi(configured(s.Site, spec, "linux."+lowPorts)); err == nil {
		lines = append(lines, fmt.Sprintf("lxc.%s = %d", lowPorts, port))
	}
	options := spec.Container.Options
	return slices.Concat(lines, personal, s.joinLines(spec), lxc.ShareLines(options.Shares), jobLines(options), s.natLines())
}

// Files returns the files that a new container needs besides those of its spec.
func (s *Setup) Files(spec renderer.Spec) (all []renderer.File) {
	if s == nil {
		return nil
	}
	if addsDockerEnv(s.App) {
		all = append(all, renderer.File{Path: DockerEnv, Mode: 0o755})
	}
	if s.keepsRun(spec) {
		all = append(all, renderer.File{Path: renderer.KeepsRun})
	}
	if s.withoutLauncher(spec) == "" {
		all = append(all, renderer.File{Path: launcher.Path, Content: s.launcher, Mode: 0o755, ForUser: s.settings(spec).User == ""}) // it sets its own time
	}
	return all
}

// keepsRun reports whether a service needs renderer.KeepsRun, to have the /run of its image with its owner. With read_only, a tmpfs is of more use.
func (s *Setup) keepsRun(spec renderer.Spec) bool {
	has := slices.ContainsFunc(spec.Files, func(f renderer.File) bool { return f.Path == renderer.KeepsRun })
	return s.App.IsService() && !has && !strings.Contains(spec.Config[renderer.SignalKey], renderer.ReadOnlyRoot)
}
