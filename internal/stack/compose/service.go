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

// AppType is the App type of all services. With this type, the old and new instance never run at the same time and the instance keeps its name,
// unless the service uses the update order start-first.
const AppType = "generic-stateful"

// converter converts one Compose service. Its read methods each handle a group of keys, fill in the embedded Service, and collect errors in errs.
//
// While a file is converted, each secret is represented by a placeholder. So renderer.HasPlaceholder tells whether a text contains a secret.
type converter struct {
	*reader
	Service
	config      types.ServiceConfig // the service as compose-go parsed it
	rawKeys     map[string]any      // the same service in untyped form, which shows the keys that the files set
	rawLXCLines []string            // lines for the Incus option raw.lxc
	errs        []error
}

// reject records an error at the file and line of key, which is a path below the service such as "volumes.0".
func (c *converter) reject(key, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if renderer.HasPlaceholder(text) {
		text = renderer.NamePlaceholders(text) + ". " + secretAdvice
	}
	c.errs = append(c.errs, &Error{c.locate("services." + c.config.Name + "." + key), fmt.Sprintf("%s %q: %s", c.noun(), c.config.Name, text)})
}

// rejectIgnorable is like reject, but adds advice on how to run the service without the setting. entry is the value to list under ignore in the overrides.
func (c *converter) rejectIgnorable(key, entry, why string) {
	c.reject(key, "%s. To run the service without it, set overrides = { %q = { ignore = [%q] } }", why, c.config.Name, entry)
}

// noteIgnored records that a setting of the service has no effect. hint is optional advice for the user.
func (c *converter) noteIgnored(key, hint string) { c.noteIgnoredFor(c.config.Name, key, hint) }

// convert converts one service, and returns all errors that it finds. The order of the steps matters, because later steps use earlier results.
func (r *reader) convert(config types.ServiceConfig) (Service, []error) {
	c := &converter{reader: r, config: config, rawKeys: asMap(asMap(r.rawProject["services"])[config.Name])}
	c.Service = Service{Name: config.Name, stackName: r.Name, Keys: map[string]string{}, NIC: map[string]string{}, App: renderer.App{AppSpec: renderer.AppSpec{
		Name: AppName(r.Name, config.Name), Type: AppType, Replicas: config.GetScale(),
		Owner: r.Name, Config: map[string]string{app.KeyStack: r.Name, app.KeyService: config.Name},
		Limits: map[string]string{}, Devices: map[string]map[string]string{}, HostPaths: map[string]renderer.HostPath{},
	}}}
	c.Sources = map[string]string{}

	// c.Keys gets a digest of each key that takes effect, by which a plan detects and names the changes.
	for key, value := range c.rawKeys {
		if TreatmentOf(key) == Honoured && !slices.Contains(keysWithoutDigest, key) {
			c.Keys[key] = digest(value)
		}
	}
	if err := app.CheckName(c.App.Name); err != nil {
		c.reject("", "%s. Choose a shorter name for the stack", err)
	}

	for _, read := range []func(){
		c.readJob, c.checkKeys, c.readImage, c.readProcess, c.readEnvironment, c.readTemplates, c.readDeploy, c.readResources, c.readDevices, c.checkGPU,
		c.readNetwork, c.readPorts, c.readLAN, c.readMAC, c.readNetworkSharing, c.readMounts, c.readHealth, c.readLabels, c.readListing,
		c.noteHostRoutes, c.readOptions, c.readRestart,
		c.readPreStartStep, c.readPage, c.checkDockerHost, c.checkApp,
	} {
		read()
	}
	return c.Service, c.errs
}

// readImage sets the fully qualified image and its version, and detects whether the service is a database server.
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

	// Always include the registry host. Otherwise a name such as "docker:28" would be read as the image "28" on the Incus remote "docker".
	host, repository := version.SplitRegistry(parsed.Alias)
	parsed.Alias = host + "/" + repository
	c.App.Image = parsed.String()
	c.App.Version = parsed.Version
	if c.config.Build != nil && !strings.HasPrefix(name, host+"/") {
		c.reject("build", "it has build, but would get %s from Docker Hub, where that name may be a stranger's. "+
			"If it is the right one, write it as the image in its overrides.\n%s", c.App.Image, BuildAdvice(c.Input, c.config.Name, c.config.Image))
	}

	c.Database = databaseImage.MatchString(repository)
	if c.IsJob() || isNonServerCommand(slices.Concat(c.config.Entrypoint, c.config.Command)) {
		c.Database = false // the image is used as a client, such as for a dump or a migration
	}
}

var (
	databaseImage = regexp.MustCompile(`(^|/)(postgres(ql)?|postgis|pgvector|pgvecto-rs|timescaledb|mariadb|mysql|mongo|redis|valkey|memcached|rabbitmq)$`)
	serverCommand = regexp.MustCompile(`^-|(^|bin/|-c |exec |\.sh |[;&\n]\s*)(postgres|mysqld|mariadbd|mongod|(redis|valkey|rabbitmq)-server|memcached)(\s|$)`)
	userPattern   = regexp.MustCompile(`^\w[\w.@$-]*(:\w[\w.@$-]*)?$`)
	signalPattern = regexp.MustCompile(`^SIG[A-Z0-9]+([+-][0-9]+)?$`)
	// signalNames lists the signals whose number is the same on all architectures.
	signalNames = map[string]string{"1": "HUP", "2": "INT", "3": "QUIT", "9": "KILL", "15": "TERM"}
)

// readProcess converts the keys that describe the main process: its command, user and working directory, and how it is stopped.
func (c *converter) readProcess() {
	config, process := c.config, &c.App.Container
	process.Command, process.Args = config.Entrypoint, config.Command
	_, setsEntrypoint := c.rawKeys["entrypoint"]
	clearsEntrypoint := setsEntrypoint && config.Entrypoint != nil && strings.Join(config.Entrypoint, "") == ""
	if clearsEntrypoint { // the image's entrypoint must not run, so the Compose command becomes the whole command line
		process.Command = config.Command
		process.Args = nil
		process.HasNoEntrypoint = true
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
	if user, group, both := strings.Cut(process.User, ":"); both { // either part may be empty, as in "${UID}:${GID}" with unset variables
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
		if !signalPattern.MatchString(process.StopSignal) {
			c.reject("stop_signal", "stop_signal is %q. Write a name such as SIGINT", config.StopSignal)
		}
	}
	if grace := config.StopGracePeriod; grace != nil {
		c.App.Lifecycle.StopTimeout = max((time.Duration(*grace) + time.Second - 1).Truncate(time.Second), time.Second) // rounded up to seconds
		if time.Duration(*grace) > time.Hour {
			c.reject("stop_grace_period", "stop_grace_period can be at most 1h")
		}
	}
}

// readEnvironment sets the environment variables. Each variable gets its own entry in Keys, so that changes are detected per variable.
func (c *converter) readEnvironment() {
	environment, err := c.environment(c.config)
	if placed, is := err.(*Error); is { //nolint:errorlint // only an unwrapped Error has the right location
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

// Compose's defaults for healthcheck. The default timeout is the same as the default interval.
const (
	defaultInterval = 30 * time.Second
	defaultRetries  = 3
)

// readHealth converts healthcheck into a probe and its timing.
func (c *converter) readHealth() {
	check := c.config.HealthCheck
	disabledInFile := check != nil && (check.Disable || (len(check.Test) > 0 && check.Test[0] == "NONE"))
	c.isCheckDisabled = slices.Contains(c.Overrides[c.config.Name].Ignore, "healthcheck") || disabledInFile
	if check == nil || c.isCheckDisabled {
		return
	}

	duration := func(d *types.Duration, fallback time.Duration) time.Duration {
		if d == nil || *d <= 0 {
			return fallback
		}
		return min(time.Duration(*d), time.Hour)
	}
	retries := uint64(defaultRetries)
	if check.Retries != nil {
		retries = min(*check.Retries, 1000)
	}

	// Deadline and GivesUp are both the time after which Compose would call the service unhealthy. Deadline is always set, and is at most half an hour.
	// GivesUp has no such limit, and is set only if the file sets retries.
	c.Deadline = min(duration(check.StartPeriod, 0)+time.Duration(retries)*duration(check.Interval, defaultInterval), time.Hour/2)
	if check.Retries != nil && retries > 0 {
		c.GivesUp = duration(check.StartPeriod, 0) + time.Duration(retries)*duration(check.Interval, defaultInterval)
	}
	c.CheckTimeout = duration(check.Timeout, defaultInterval)
	c.Timing = app.Timing{Interval: duration(check.Interval, 0), StartInterval: duration(check.StartInterval, 0)}
	if check.StartPeriod != nil { // not capped, because a migration may take longer than the health gate waits
		c.Timing.StartPeriod = max(time.Duration(*check.StartPeriod), 0)
	}
	if check.Retries != nil {
		c.Timing.Retries = int(retries)
	}

	switch {
	case len(check.Test) == 0: // the file only sets the timing for the image's own check
	case check.Test[0] == "CMD-SHELL":
		c.App.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: []string{"/bin/sh", "-c", strings.Join(check.Test[1:], " ")}}}
	default:
		c.App.Health = &renderer.Health{Exec: &renderer.ExecProbe{Command: check.Test[1:]}}
	}
}

// checkApp completes the App and runs the validation that applies to all Apps. It also rejects secrets in keys whose values appear in plans.
func (c *converter) checkApp() {
	a := &c.App
	if len(c.rawLXCLines) > 0 {
		a.Config[renderer.RawLXCKey] = strings.Join(c.rawLXCLines, "\n") // the Incus option raw.lxc
	}

	// Validate a copy without Config, which comes from the converter and not from the user.
	toValidate := *a
	toValidate.Config, toValidate.Environment = nil, map[string]string{}
	for name, text := range a.Environment {
		toValidate.Environment[name] = strings.NewReplacer("\n", "", "\r", "").Replace(text) // unlike a plain App, a service may have line breaks in values
	}
	for _, p := range renderer.CheckApp(toValidate) {
		// Translate the path of the App's attribute into the Compose key that it came from.
		key, _, _ := strings.Cut(strings.NewReplacer("files[", "volumes.", "health", "healthcheck").Replace(p.Path), ".")
		c.reject(key, "%s", strings.TrimSuffix(p.Detail, "."))
	}

	for _, key := range slices.Sorted(maps.Keys(c.rawKeys)) {
		text, _ := json.Marshal(c.rawKeys[key]) // a value that JSON can't encode is not a string, so it is no secret
		allowsSecret := slices.Contains([]string{"environment", "command", "entrypoint", "healthcheck", "labels"}, key) ||
			slices.Contains([]string{"pre_start", "post_start", "pre_stop"}, key) ||
			TreatmentOf(key) != Honoured
		if !allowsSecret && renderer.HasPlaceholder(string(text)) && len(c.errs) == 0 {
			c.reject(key, "%s has a secret. %s", key, secretAdvice)
		}
	}
}
