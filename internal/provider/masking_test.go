package provider_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const toldPassword = "canary-password"

// printsCanary is the output of a program that prints its secret.
var printsCanary = "login " + toldPassword + " " + base64.StdEncoding.EncodeToString([]byte("user:"+toldPassword))

// keepsCanary fails the test if a message contains the secret, or lacks one of the expected parts.
func keepsCanary(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	Mentions(t, diagnostics, parts...)
	if said := Texts(diagnostics); strings.Contains(said, "canary") || strings.Contains(said, printsCanary[len(printsCanary)-16:][:10]) {
		t.Errorf("a message has the secret:\n%s", said)
	}
}

func withPassword(config Values, password string, version int) Values {
	return With(With(config, "secrets_wo", Values{"PASSWORD": password}), "secrets_wo_version", version)
}

// newTeller returns a stack of one service with some further keys. Its pre_stop hook fails, and prints the secret.
func newTeller(t *testing.T, keys string) *Shop {
	t.Helper()
	s := NewShop(t)
	s.Write("compose.yaml", "services:\n  web:\n    image: registry.example.net/web:${TAG:-1.0.0}\n    restart: always\n"+
		"    healthcheck: {test: [CMD, healthy]}\n    pre_stop: [{command: leave}]\n    "+keys+"\n")
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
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
	const hidden = "login ${PASSWORD}"
	for place, keys := range placesOfASecret {
		for wantAfterEdit, isListed := range map[string]bool{hidden: true, mask.Withheld: false} {
			t.Run(fmt.Sprint(place, ", listed: ", isListed), func(t *testing.T) {
				s := newTeller(t, keys)
				apply := func(config Values) []*tfprotov6.Diagnostic {
					defer forgetSecretsUnless(isListed, s)
					return s.Apply(config)
				}
				s.MustNot("apply", apply(withPassword(s.Config, toldPassword, 1)))
				keepsCanary(t, apply(withPassword(s.Tag("1.1.0"), toldPassword, 1)), "Hook failed", hidden)
				keepsCanary(t, apply(withPassword(s.Config, "edited", 1)), "Hook failed", wantAfterEdit)
				keepsCanary(t, apply(withPassword(s.Config, toldPassword, 2)), "Hook failed", wantAfterEdit)
				keepsCanary(t, apply(With(withPassword(s.Config, toldPassword, 2), "running", false)), "Hook failed", wantAfterEdit)
				s.MustNot("apply", apply(withPassword(s.Config, toldPassword, 2)))
				keepsCanary(t, s.Destroy(), "Hook failed", wantAfterEdit)
			})
		}
	}
}

// forgetSecretsUnless makes the service's instance look like one of an earlier release, which has no list of its secrets.
func forgetSecretsUnless(isListed bool, s *Shop) {
	if !isListed {
		s.Edit("shop-web", func(i *incus.Instance) { delete(i.Config, app.KeySecrets) })
	}
}

func TestAFailedHookTellsNoFormerValueOfAFile(t *testing.T) {
	t.Parallel()
	for file, c := range map[string]struct{ keys, prefix, want string }{
		".env":      {`command: ["web", "--login=${LOGIN}"]`, "LOGIN=", "login ${LOGIN}"},
		"login.txt": {"secrets: [login]\nsecrets: {login: {file: login.txt}}", "", "login ${login}"},
		"web.env":   {"env_file: web.env", "LOGIN=", "login ${LOGIN}"},
	} {
		t.Run(file, func(t *testing.T) {
			s := newTeller(t, c.keys)
			s.Write(file, c.prefix+toldPassword)
			s.MustApply(s.Config)
			s.Write(file, c.prefix+"another-value")
			keepsCanary(t, s.Apply(s.Config), "Hook failed", c.want)
			s.Write(file, c.prefix+toldPassword)
			s.MustApply(s.Config)
			keepsCanary(t, s.Destroy(), "Hook failed", c.want)
		})
	}
}

func TestAPlanAfterAnEditOfASecretTellsNotTheFormerOne(t *testing.T) {
	t.Setenv("HOMELABOPS_CHECK_HEALTH", "true")
	check := func(r *TestResource, name string, config Values, afterEdit string) {
		t.Helper()
		r.MustApply(withPassword(config, toldPassword, 1))
		r.MustNot("refresh", r.Refresh())
		r.Incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
			return incus.ExecResult{ExitCode: 1, Stderr: []byte(printsCanary)}, nil
		}
		keepsCanary(t, r.Plan(withPassword(config, "edited", 1)).Diagnostics, "Not healthy", afterEdit)

		r.Crashes(name, printsCanary)
		r.MustNot("refresh", r.Refresh())
		keepsCanary(t, r.Plan(withPassword(config, toldPassword, 1)).Diagnostics, "Keeps crashing", "login ${PASSWORD}")
		for _, edited := range []string{"edited", toldPassword[:6]} {
			keepsCanary(t, r.Plan(withPassword(config, edited, 1)).Diagnostics, "Keeps crashing", afterEdit)
		}
	}

	for _, keys := range placesOfASecret {
		s := newTeller(t, keys)
		check(s.TestResource, "shop-web", s.Config, "login ${PASSWORD}")
	}
	unlisted := newTeller(t, placesOfASecret["the command"])
	unlisted.MustApply(withPassword(unlisted.Config, toldPassword, 1))
	forgetSecretsUnless(false, unlisted)
	check(unlisted.TestResource, "shop-web", unlisted.Config, mask.Withheld)
	check(NewStackWorld(t).App(), "web", Keeper(Values{"image": "registry.example.net/web:1.0.0"}), "login ${PASSWORD}")
}

func TestANewInstanceIsQuotedAfterASecretHasChanged(t *testing.T) {
	t.Parallel()
	s := newTeller(t, placesOfASecret["a variable"])
	s.MustApply(withPassword(s.Config, toldPassword, 1))
	s.Incus.OnConsole = func(string) string { return "wrong password canary-2" }
	keepsCanary(t, s.Apply(withPassword(s.Tag("2.0.0-bad"), "canary-2", 2)), "Rolled back", "wrong password ${PASSWORD}")
}

func TestARefusalTellsNoSecret(t *testing.T) {
	t.Parallel()
	s := newTeller(t, `user: "${DB_PASSWORD}!"`)
	s.Write(".env", "DB_PASSWORD="+toldPassword)
	keepsCanary(t, s.Plan(s.Config).Diagnostics, "Invalid Compose project", "${DB_PASSWORD}!")
}

func TestAQuoteIsShortAndPlain(t *testing.T) {
	t.Parallel()
	noise := "\x1bc\x1b]0;title\afirst " + strings.Repeat("x", 900_000) + " last\x1b[2J"
	check := func(diagnostics []*tfprotov6.Diagnostic, title string) {
		t.Helper()
		said := Texts(diagnostics)
		if len(said) > 5000 || strings.ContainsAny(said, "\x1b\a") || strings.Contains(said, "title") {
			t.Fatalf("the messages have %d bytes: %.2000q", len(said), said)
		}
		Mentions(t, diagnostics, title, "first xxx", "xxx last")
	}

	s := RunningShop(t)
	image := Values{"image": "registry.example.net/web:1.0.0"}
	web, machine := s.App(), s.Machine()
	web.MustApply(Keeper(image))
	machine.MustApply(Nas(image, Probed))
	for _, c := range []struct {
		*TestResource
		name   string
		config Values
	}{{s.TestResource, "shop-web", s.Config}, {web, "web", Keeper(image)}, {machine, "nas", Nas(image, Probed)}} {
		s.Crashes(c.name, noise)
		c.MustNot("refresh", c.Refresh())
		check(c.Plan(c.config).Diagnostics, "Keeps crashing")
	}

	s.Incus.OnConsole = func(string) string { return noise }
	failed := s.Apply(s.Tag("2.0.0-bad"))
	Says(t, failed, "Rolled back", BadVersion)
	check(failed, "Rolled back")
}

func TestTheFirstPlanOfAnOrdinaryStackHasNoWarning(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.AddContainerImage(FollowedServer, "heimdall:2.7.4", app.ImageConfig{Command: []string{"/init"}})
	s.Write("compose.yaml", `services:
  heimdall: {image: "registry.example.net/heimdall:2.7.4", restart: unless-stopped, ports: ["8080:80"], volumes: [config:/config]}
  worker: {image: "registry.example.net/heimdall:2.7.4", restart: unless-stopped, healthcheck: {disable: true}, networks: [default], profiles: [more]}
volumes: {config: }`)
	for _, d := range s.Plan(s.Config).Diagnostics {
		if !strings.HasPrefix(d.Summary, "Pool without fast snapshots") {
			t.Errorf("the plan warns with %s: %s", d.Summary, d.Detail)
		}
	}
	if said := Texts(s.Plan(With(s.Config, "variables", Values{"COMPOSE_PROFILES": "more"})).Diagnostics); strings.Contains(said, "No health check") {
		t.Errorf("the plan warns of a check that the file turns off:\n%s", said)
	}
}
