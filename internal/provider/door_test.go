package provider_test

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const toldPassword = "canary-password"

// printsCanary is the output of a program that tells its secret.
var printsCanary = "login " + toldPassword + " " + base64.StdEncoding.EncodeToString([]byte("user:"+toldPassword))

// keepsCanary fails if a message has the secret, or lacks one of the parts.
func keepsCanary(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	mentions(t, diagnostics, parts...)
	if said := texts(diagnostics); strings.Contains(said, "canary") || strings.Contains(said, printsCanary[len(printsCanary)-16:][:10]) {
		t.Errorf("a message has the secret:\n%s", said)
	}
}

func withPassword(config values, password string, version int) values {
	return with(with(config, "secrets_wo", values{"PASSWORD": password}), "secrets_wo_version", version)
}

// newTeller returns a stack of one service with some further keys. Its pre_stop hook fails, and prints the secret.
func newTeller(t *testing.T, keys string) *shop {
	t.Helper()
	s := newShop(t)
	s.write("compose.yaml", "services:\n  web:\n    image: registry.example.net/web:${TAG:-1.0.0}\n    restart: always\n"+
		"    healthcheck: {test: [CMD, healthy]}\n    pre_stop: [{command: leave}]\n    "+keys+"\n")
	exec := s.incus.OnExec
	s.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if slices.Contains(c.Command, launcher.PreStop) {
			return incus.ExecResult{ExitCode: 1, Stdout: []byte(printsCanary)}, nil
		}
		return exec(ctx, c)
	}
	return s
}

// placesOfASecret has the ways in which a service can get ${PASSWORD}.
var placesOfASecret = map[string]string{
	"a variable":            `environment: {LOGIN: "${PASSWORD}"}`,
	"a part of a variable":  `environment: {LOGIN: "me ${PASSWORD} db"}`,
	"a variable with lines": `environment: {LOGIN: "me\n${PASSWORD}"}`,
	"the command":           `command: ["web", "--login=${PASSWORD}"]`,
	"a hook":                `post_start: [{command: "greet ${PASSWORD}"}]`,
	"a file":                "secrets: [login]\nsecrets: {login: {environment: PASSWORD}}",
}

func TestAFailedHookTellsNoSecret(t *testing.T) {
	t.Parallel()
	for place, keys := range placesOfASecret {
		t.Run(place, func(t *testing.T) {
			s := newTeller(t, keys)
			s.mustApply(withPassword(s.config, toldPassword, 1))
			keepsCanary(t, s.apply(withPassword(s.tag("1.1.0"), toldPassword, 1)), "Hook failed", "login ${PASSWORD}")
			keepsCanary(t, s.apply(withPassword(s.config, "edited", 1)), "Hook failed", mask.Withheld)
			keepsCanary(t, s.apply(withPassword(s.config, toldPassword, 2)), "Hook failed", mask.Withheld)
			keepsCanary(t, s.apply(with(withPassword(s.config, toldPassword, 2), "running", false)), "Hook failed", mask.Withheld)
			s.mustApply(withPassword(s.config, toldPassword, 2))
			keepsCanary(t, s.destroy(), "Hook failed", mask.Withheld)
		})
	}
}

func TestAFailedHookTellsNoFormerValueOfAFile(t *testing.T) {
	t.Parallel()
	for file, c := range map[string]struct{ keys, prefix, want string }{
		".env":      {`command: ["web", "--login=${LOGIN}"]`, "LOGIN=", mask.Withheld},
		"login.txt": {"secrets: [login]\nsecrets: {login: {file: login.txt}}", "", mask.Withheld},
		"web.env":   {"env_file: web.env", "LOGIN=", "login ${LOGIN}"},
	} {
		t.Run(file, func(t *testing.T) {
			s := newTeller(t, c.keys)
			s.write(file, c.prefix+toldPassword)
			s.mustApply(s.config)
			s.write(file, c.prefix+"another-value")
			keepsCanary(t, s.apply(s.config), "Hook failed", c.want)
			s.write(file, c.prefix+toldPassword)
			s.mustApply(s.config)
			keepsCanary(t, s.destroy(), "Hook failed", c.want)
		})
	}
}

func TestAPlanAfterAnEditOfASecretTellsNotTheFormerOne(t *testing.T) {
	t.Setenv("HOMELABOPS_CHECK_HEALTH", "true")
	check := func(r *testResource, name string, config values, afterEdit string) {
		t.Helper()
		r.mustApply(withPassword(config, toldPassword, 1))
		r.mustNot("refresh", r.refresh())
		r.incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte(printsCanary)}, nil
		}
		keepsCanary(t, r.plan(withPassword(config, "edited", 1)).diagnostics, "Not healthy", afterEdit)

		r.crashes(name, printsCanary)
		r.mustNot("refresh", r.refresh())
		keepsCanary(t, r.plan(withPassword(config, toldPassword, 1)).diagnostics, "Keeps crashing", "login ${PASSWORD}")
		for _, edited := range []string{"edited", toldPassword[:6]} {
			keepsCanary(t, r.plan(withPassword(config, edited, 1)).diagnostics, "Keeps crashing", afterEdit)
		}
	}

	for _, keys := range placesOfASecret {
		s := newTeller(t, keys)
		check(s.testResource, "shop-web", s.config, mask.Withheld)
	}
	check(newStackWorld(t).app(), "web", keeper(values{"image": "registry.example.net/web:1.0.0"}), "login ${PASSWORD}")
}

func TestANewInstanceIsQuotedAfterASecretHasChanged(t *testing.T) {
	t.Parallel()
	s := newTeller(t, placesOfASecret["a variable"])
	s.mustApply(withPassword(s.config, toldPassword, 1))
	s.incus.OnConsole = func(string) string { return "wrong password canary-2" }
	keepsCanary(t, s.apply(withPassword(s.tag("2.0.0-bad"), "canary-2", 2)), "Rolled back", "wrong password ${PASSWORD}")
}

func TestARefusalTellsNoSecret(t *testing.T) {
	t.Parallel()
	s := newTeller(t, `user: "${DB_PASSWORD}!"`)
	s.write(".env", "DB_PASSWORD="+toldPassword)
	keepsCanary(t, s.plan(s.config).diagnostics, "Invalid Compose project", "${DB_PASSWORD}!")
}

func TestAQuoteIsShortAndPlain(t *testing.T) {
	t.Parallel()
	noise := "\x1bc\x1b]0;title\afirst " + strings.Repeat("x", 900_000) + " last\x1b[2J"
	check := func(diagnostics []*tfprotov6.Diagnostic, title string) {
		t.Helper()
		said := texts(diagnostics)
		if len(said) > 5000 || strings.ContainsAny(said, "\x1b\a") || strings.Contains(said, "title") {
			t.Fatalf("the messages have %d bytes: %.2000q", len(said), said)
		}
		mentions(t, diagnostics, title, "first xxx", "xxx last")
	}

	s := runningShop(t)
	image := values{"image": "registry.example.net/web:1.0.0"}
	web, machine := s.app(), s.machine()
	web.mustApply(keeper(image))
	machine.mustApply(nas(image, probed))
	for _, c := range []struct {
		*testResource
		name   string
		config values
	}{{s.testResource, "shop-web", s.config}, {web, "web", keeper(image)}, {machine, "nas", nas(image, probed)}} {
		s.crashes(c.name, noise)
		c.mustNot("refresh", c.refresh())
		check(c.plan(c.config).diagnostics, "Keeps crashing")
	}

	s.incus.OnConsole = func(string) string { return noise }
	failed := s.apply(s.tag("2.0.0-bad"))
	says(t, failed, "Rolled back", badVersion)
	check(failed, "Rolled back")
}

func TestTheFirstPlanOfAnOrdinaryStackHasNoWarning(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.incus.AddContainerImage(followedServer, "heimdall:2.7.4", app.ImageConfig{Command: []string{"/init"}})
	s.write("compose.yaml", `services:
  heimdall: {image: "registry.example.net/heimdall:2.7.4", restart: unless-stopped, ports: ["8080:80"], volumes: [config:/config]}
  worker: {image: "registry.example.net/heimdall:2.7.4", restart: unless-stopped, healthcheck: {disable: true}, networks: [default], profiles: [more]}
volumes: {config: }`)
	for _, d := range s.plan(s.config).diagnostics {
		if !strings.HasPrefix(d.Summary, "Pool without fast snapshots") {
			t.Errorf("the plan warns with %s: %s", d.Summary, d.Detail)
		}
	}
	if said := texts(s.plan(with(s.config, "variables", values{"COMPOSE_PROFILES": "more"})).diagnostics); strings.Contains(said, "No health check") {
		t.Errorf("the plan warns of a check that the file turns off:\n%s", said)
	}
}
