package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// AppType is the App type of all services. Unless they start first, its old and new instances never run at the same time, and keep their names.
const AppType = "generic-stateful"

// converter converts one service.
type converter struct {
	*reader
	Service
	config  types.ServiceConfig
	written map[string]any // the service's keys
	lxc     []string       // lines of raw.lxc
	errs    []error
}

func (c *converter) reject(key, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if renderer.HasPlaceholder(text) {
		text = renderer.NamePlaceholders(text) + ". " + secretAdvice
	}
	c.errs = append(c.errs, &Error{c.where("services." + c.config.Name + "." + key), fmt.Sprintf("service %q: %s", c.config.Name, text)})
}

// rejectKey refuses what the service can run without, if the user says so. entry is the value for ignore in overrides.
func (c *converter) rejectKey(key, entry, why string) {
	c.reject(key, "%s. To run the service without it, set overrides = { %q = { ignore = [%q] } }", why, c.config.Name, entry)
}

func (c *converter) ignore(key, hint string) { c.ignoreIn(c.config.Name, key, hint) }

func (r *reader) convert(config types.ServiceConfig) (Service, []error) {
	c := &converter{reader: r, config: config, written: object(object(r.model["services"])[config.Name])}
	c.Service = Service{Name: config.Name, stack: r.Name, Keys: map[string]string{}, NIC: map[string]string{}, App: renderer.App{AppSpec: renderer.AppSpec{
		Name: AppName(r.Name, config.Name), Type: AppType, Replicas: config.GetScale(),
		Owner: r.Name, Config: map[string]string{app.KeyStack: r.Name, app.KeyService: config.Name},
		Limits: map[string]string{}, Devices: map[string]map[string]string{}, HostPaths: map[string]renderer.HostPath{},
	}}}
	c.Sources = map[string]string{}
	c.dropLaterKeys()
	for key, value := range c.written {
		if TreatmentOf(key) == Honoured && !slices.Contains(withoutDigest, key) {
			c.Keys[key] = digest(value)
		}
	}
	if err := app.CheckName(c.App.Name); err != nil {
		c.reject("", "%s. Choose a shorter name for the stack", err)
	}
	for _, read := range []func(){
		c.checkKeys, c.readImage, c.readProcess, c.readEnvironment, c.readTemplates, c.readDeploy, c.readResources, c.readDevices, c.checkGPU,
		c.readNetwork, c.readPorts, c.readLAN, c.readMAC, c.readSharing, c.readMounts, c.readHealth, c.readLabels, c.readListing,
		c.noteHostRoutes, c.readOptions, c.readRestart,
		c.readPage, c.checkDockerHost, c.check,
	} {
		read()
	}
	return c.Service, c.errs
}

func (c *converter) readImage() {
	name := c.config.Image
	if name == "" {
		c.reject("build", "it has build, and the provider builds no images. To run the stack without it, set skip = true in its overrides.\n%s",
			BuildAdvice(c.Input, c.config.Name, ""))
		return
	}
	if last := name[strings.LastIndex(name, "/")+1:]; !strings.ContainsAny(last, ":@") {
		name += ":latest"
	}
	parsed, err := version.ParseDockerImage(name)
	if err != nil {
		c.reject("image", "%s", err)
		return
	}
	// With its host, the name can't be taken for one on a remote, as "docker:28" would.
	host, repository := version.SplitRegistry(parsed.Alias)
	parsed.Alias = host + "/" + repository
	c.App.Image = parsed.String()
	c.App.Version = parsed.Version
	if c.config.Build != nil && !strings.HasPrefix(name, host+"/") {
		c.notes.Addf("Image is not built", "service %s has build, but gets %s from Docker Hub, where that name may be a stranger's. "+
			"If it is the right one, write it as the image in its overrides.\n%s",
			c.config.Name, c.App.Image, BuildAdvice(c.Input, c.config.Name, c.config.Image))
	}
	c.Database = databases.MatchString(repository)
	if namesNoServer(slices.Concat(c.config.Entrypoint, c.config.Command)) {
		c.Database = false // a client, for a dump or a migration
	}
}

var (
	databases   = regexp.MustCompile(`(^|/)(postgres(ql)?|postgis|pgvector|pgvecto-rs|timescaledb|mariadb|mysql|mongo|redis|valkey|memcached|rabbitmq)$`)
	runsServer  = regexp.MustCompile(`^-|(^|bin/|-c |exec |\.sh |[;&\n]\s*)(postgres|mysqld|mariadbd|mongod|(redis|valkey|rabbitmq)-server|memcached)(\s|$)`)
	userPattern = regexp.MustCompile(`^\w[\w.@$-]*(:\w[\w.@$-]*)?$`)
	signal      = regexp.MustCompile(`^SIG[A-Z0-9]+([+-][0-9]+)?$`)
	// signalNames has the signals that have the same number on all architectures.
	signalNames = map[string]string{"1": "HUP", "2": "INT", "3": "QUIT", "9": "KILL", "15": "TERM"}
)

func (c *converter) readProcess() {
	config, process := c.config, &c.App.Container
	process.Command, process.Args = config.Entrypoint, config.Command
	if _, cleared := c.written["entrypoint"]; cleared && config.Entrypoint != nil && strings.Join(config.Entrypoint, "") == "" {
		process.Command = config.Command
		process.Args = nil
		if len(config.Command) == 0 {
			c.reject("entrypoint", "entrypoint is empty, and there is no command. Set one of the two")
		}
	}
	if strings.ContainsRune(strings.Join(slices.Concat(process.Command, process.Args), ""), 0) {
		c.reject("command", "the command contains a NUL character")
	}
	process.User = config.User
	process.WorkingDir = config.WorkingDir
	process.Init = config.Init != nil && *config.Init
	if user, group, both := strings.Cut(process.User, ":"); both { // as from "${UID}:${GID}" without these variables
		process.User = strings.TrimSuffix(cmp.Or(user, "0")+":"+group, ":")
	}
	if process.User != "" && !userPattern.MatchString(process.User) {
		c.reject("user", `user is %q. Write USER or USER:GROUP, such as "1000:1000"`, process.User)
	}
	if dir := process.WorkingDir; dir != "" && dir != "/" && renderer.CheckPath(strings.TrimSuffix(dir, "/")) != nil {
		c.reject("working_dir", "working_dir is %q. Write an absolute path", dir)
	}
	if name := strings.ToUpper(config.StopSignal); name != "" {
		process.StopSignal = "SIG" + strings.TrimPrefix(cmp.Or(signalNames[name], name), "SIG")
		if !signal.MatchString(process.StopSignal) {
			c.reject("stop_signal", "stop_signal is %q. Write a name such as SIGINT", config.StopSignal)
		}
	}
	if grace := config.StopGracePeriod; grace != nil {
		c.App.Lifecycle.StopTimeout = max((time.Duration(*grace) + time.Second - 1).Truncate(time.Second), time.Second)
		if time.Duration(*grace) > time.Hour {
			c.reject("stop_grace_period", "stop_grace_period can be at most 1h")
		}
	}
}

func (c *converter) readEnvironment() {
	environment, err := c.environment(c.config)
	if placed, is := err.(*Error); is { //nolint:errorlint // only an unwrapped Error has the right place
		c.errs = append(c.errs, placed)
	} else if err != nil {
		c.reject("env_file", "%s", err)
	}
	delete(c.Keys, "environment")
	for name, text := range environment {
		c.Keys["environment."+name] = digest(text)
	}
	c.App.Environment = environment
}

// Defaults of Compose for healthcheck.
const (
	checkInterval = 30 * time.Second
	checkRetries  = 3
)

func (c *converter) readHealth() {
	h := c.config.HealthCheck
	c.unchecked = slices.Contains(c.Overrides[c.config.Name].Ignore, "healthcheck") || (h != nil && (h.Disable || (len(h.Test) > 0 && h.Test[0] == "NONE")))
	if h == nil || c.unchecked {
		return
	}
	duration := func(d *types.Duration, standard time.Duration) time.Duration {
		if d == nil || *d <= 0 {
			return standard
		}
		return min(time.Duration(*d), time.Hour)
	}
	retries := uint64(checkRetries)
	if h.Retries != nil {
		retries = min(*h.Retries, 1000)
	}
	c.Deadline = min(duration(h.StartPeriod, 0)+time.Duration(retries)*duration(h.Interval, checkInterval), time.Hour/2)
	if h.Retries != nil && retries > 0 {
		c.GivesUp = duration(h.StartPeriod, 0) + time.Duration(retries)*duration(h.Interval, checkInterval)
	}
	c.CheckTimeout = duration(h.Timeout, checkInterval)
	c.Timing = app.Timing{Interval: duration(h.Interval, 0), StartInterval: duration(h.StartInterval, 0)}
	if h.StartPeriod != nil { // a migration may take longer than a gate waits
		c.Timing.StartPeriod = max(time.Duration(*h.StartPeriod), 0)
	}
	if h.Retries != nil {
		c.Timing.Retries = int(retries)
	}
	switch {
	case len(h.Test) == 0: // only the timing of the image's check
	case h.Test[0] == "CMD-SHELL":
		c.App.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{"/bin/sh", "-c", strings.Join(h.Test[1:], " ")}}}
	default:
		c.App.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: h.Test[1:]}}
	}
}

// check runs the checks of all Apps, and refuses secrets in values that plans show.
func (c *converter) check() {
	a := &c.App
	if len(c.lxc) > 0 {
		a.Config[renderer.SignalKey] = strings.Join(c.lxc, "\n")
	}
	plain := *a
	plain.Config, plain.Environment = nil, map[string]string{}
	for name, text := range a.Environment {
		plain.Environment[name] = strings.NewReplacer("\n", "", "\r", "").Replace(text) // see renderer.Spec.Reveal
	}
	for _, p := range renderer.CheckApp(plain) {
		key, _, _ := strings.Cut(strings.NewReplacer("files[", "volumes.", "health", "healthcheck").Replace(p.Path), ".")
		c.reject(key, "%s", strings.TrimSuffix(p.Detail, "."))
	}
	for _, key := range slices.Sorted(maps.Keys(c.written)) {
		text, _ := json.Marshal(c.written[key]) // a value that JSON lacks is no text
		allowed := slices.Contains([]string{"environment", "command", "entrypoint", "healthcheck", "labels", "post_start", "pre_stop"}, key) ||
			TreatmentOf(key) != Honoured
		if !allowed && renderer.HasPlaceholder(string(text)) && len(c.errs) == 0 {
			c.reject(key, "%s has a secret. %s", key, secretAdvice)
		}
	}
}
