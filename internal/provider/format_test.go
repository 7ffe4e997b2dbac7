package provider_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// withAllStored returns an App with an instance, a volume and an endpoint.
func withAllStored() values {
	config := web()
	config["replicas"], config["rollout"] = "1", values{"allow_downtime": true}
	config["volumes"] = values{"data": values{"path": "/data"}}
	config["endpoint"] = values{"listen_address": "203.0.113.7", "ports": []any{values{"listen": 80}}}
	return config
}

func (w *world) setTag(instance, key, value string) {
	w.t.Helper()
	w.must(w.incus.Edit(instance, func(i *incus.Instance) {
		i.Config[key] = value
		if value == "" {
			delete(i.Config, key)
		}
	}))
}

// warnsOf fails unless a warning has this title and contains all parts.
func warnsOf(t *testing.T, diagnostics []*tfprotov6.Diagnostic, summary string, parts ...string) {
	t.Helper()
	var warnings []*tfprotov6.Diagnostic
	for _, d := range diagnostics {
		if d.Severity == tfprotov6.DiagnosticSeverityError {
			t.Errorf("unexpected error %s: %s", d.Summary, d.Detail)
		}
		title, _, _ := strings.Cut(d.Summary, " (") // without the resource
		warnings = append(warnings, &tfprotov6.Diagnostic{Severity: tfprotov6.DiagnosticSeverityError, Summary: title, Detail: d.Detail})
	}
	says(t, warnings, summary, parts...)
}

func TestEverythingStoredHasAFormat(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	r.mustApply(withAllStored())
	instance, _ := w.incus.Instance("web")
	forward, _ := w.incus.Forward(incustest.DefaultNetwork, "203.0.113.7")
	lock, _, err := w.incus.Client(t).UseProject(lease.DefaultProject).GetProfile(t.Context(), "lease-web-1")
	w.must(err)
	var private map[string][]byte
	var observation struct{ Format int }
	w.must(json.Unmarshal(r.private, &private))
	w.must(json.Unmarshal(private["observation"], &observation))
	arguments, _, _ := strings.Cut(instance.Config[app.KeyArguments], ":")
	for what, format := range map[string]string{
		"instance": instance.Config[app.KeyFormat], "volume": w.incus.Volumes()[0].Config[app.KeyFormat], "forward": forward.Config[app.KeyFormat],
		"lock": lock.Config[app.KeyFormat], "arguments": arguments, "private state": strconv.Itoa(observation.Format),
		"state of an App":      fmt.Sprint(w.schema.ResourceSchemas[appType].Version),
		"state of an instance": fmt.Sprint(w.schema.ResourceSchemas[machineType].Version),
	} {
		if format != "1" {
			t.Errorf("the format of the %s is %q", what, format)
		}
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	t.Parallel()
	newer := strconv.Itoa(app.Format + 1)
	for what, store := range map[string]func(r *testResource){
		"instance": func(r *testResource) { r.setTag("web", app.KeyFormat, newer) },
		"volume":   func(r *testResource) { r.tagVolume("web-0-data", app.KeyFormat, newer) },
		"forward": func(r *testResource) {
			forward, _ := r.incus.Forward(incustest.DefaultNetwork, "203.0.113.7")
			forward.Config[app.KeyFormat] = newer
			r.must(r.incus.Client(t).DeleteNetworkForward(t.Context(), incustest.DefaultNetwork, forward.ListenAddress))
			r.must(r.incus.Client(t).CreateNetworkForward(t.Context(), incustest.DefaultNetwork, forward))
		},
		"lock": func(r *testResource) {
			lock := incus.Profile{Name: "lease-web-2", Config: map[string]string{app.KeyFormat: newer}}
			r.must(r.incus.Client(t).UseProject(lease.DefaultProject).CreateProfile(t.Context(), lock))
		},
		"private state": func(r *testResource) {
			r.private, _ = json.Marshal(map[string][]byte{"observation": []byte(`{"format": ` + newer + `, "replicas": []}`)})
		},
	} {
		t.Run(what, func(t *testing.T) {
			w := newWorld(t)
			r, config := w.app(), withAllStored()
			r.mustApply(config)
			store(r)
			w.incus.ResetRequests()
			config["image"] = "web/1.1.0"
			says(t, r.apply(config), "Provider is too old", "format "+newer, "Upgrade the provider")
			says(t, r.destroy(), "Provider is too old", "Upgrade the provider")
			if n := w.incus.Count(changesObjects); n > 0 {
				t.Errorf("%d changes were sent", n)
			}
		})
	}
}

func TestNewerArgumentsAreNotImported(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.app().mustApply(withAllStored())
	w.setTag("web", app.KeyArguments, "2:anything")
	says(t, w.app().importBy("web", nil), "Provider is too old", "Upgrade the provider")
}

func TestEditedTagIsExplainedAndTheAppCanBeDestroyed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ key, value string }{
		{app.KeyGeneration, "first"}, {app.KeyGeneration, "7"}, {app.KeyGeneration, ""}, {app.KeyReplica, ""}, {app.KeyReplica, "3"},
		{app.KeyPhase, "done"}, {app.KeyTerm, "x"}, {app.KeyFormat, "one"}, {app.KeyHeld, "{"}, {app.KeySpec, "x"}, {app.KeyType, "nginx"},
		{app.KeyPhase, "candidate"}, {app.KeyApp, "shop"},
	} {
		t.Run(c.key+"="+c.value, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			r, config := w.app(), withAllStored()
			r.mustApply(config)
			before, _ := w.incus.Instance("web")
			right := before.Config[c.key]
			command := fmt.Sprintf("`incus config set web %s=%s --project default`", c.key, right)
			if c.key == app.KeyTerm || c.key == app.KeyFormat || c.key == app.KeyHeld {
				right, command = "", fmt.Sprintf("`incus config unset web %s --project default`", c.key)
			}
			w.setTag("web", c.key, c.value)
			w.incus.ResetRequests()
			warnsOf(t, r.refresh(), "Invalid tag", c.key, strconv.Quote(c.value), command)
			says(t, r.apply(config), "Invalid tag", c.key, strconv.Quote(c.value), command, "Nothing was changed")
			if n := w.incus.Count(changesObjects); n > 0 {
				t.Errorf("%d changes were sent", n)
			}
			w.setTag("web", c.key, right)
			r.mustBeSettled(config)

			w.setTag("web", c.key, c.value)
			r.mustNot("refresh", r.refresh())
			r.mustNot("the plan that a destroy begins with", r.plan(config).diagnostics)
			r.mustNot("destroy", r.destroy())
			w.has()
		})
	}
}
