package provider_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// withAllStored returns an App with an instance, a volume and an endpoint.
func withAllStored() Values {
	config := Web()
	config["replicas"], config["rollout"] = "1", Values{"allow_downtime": true, "early_clients": true}
	config["volumes"] = Values{"data": Values{"path": "/data"}}
	config["endpoint"] = Values{"listen_address": "203.0.113.7", "ports": []any{Values{"listen": 80}}}
	return config
}

func TestEverythingStoredHasAFormat(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(withAllStored())
	instance, _ := w.Incus.Instance("web")
	forward, _ := w.Incus.Forward(incustest.DefaultNetwork, "203.0.113.7")
	lock, _, err := w.Incus.Client(t).UseProject(lease.DefaultProject).GetProfile(t.Context(), "lease-web-1")
	w.Must(err)
	var private map[string][]byte
	var observation struct{ Format int }
	w.Must(json.Unmarshal(r.Private, &private))
	w.Must(json.Unmarshal(private["observation"], &observation))
	arguments, _, _ := strings.Cut(instance.Config[app.KeyArguments], ":")
	for what, format := range map[string]string{
		"instance": instance.Config[app.KeyFormat], "volume": w.Incus.Volumes()[0].Config[app.KeyFormat], "forward": forward.Config[app.KeyFormat],
		"lock": lock.Config[app.KeyFormat], "arguments": arguments, "private state": strconv.Itoa(observation.Format),
		"state of an App":      fmt.Sprint(w.Schema.ResourceSchemas[AppType].Version),
		"state of an instance": fmt.Sprint(w.Schema.ResourceSchemas[MachineType].Version),
	} {
		if format != "1" {
			t.Errorf("the format of the %s is %q", what, format)
		}
	}
}

func TestNewerFormatIsRefused(t *testing.T) {
	t.Parallel()
	newer := strconv.Itoa(app.Format + 1)
	for what, store := range map[string]func(r *TestResource){
		"instance": func(r *TestResource) { r.SetTag("web", app.KeyFormat, newer) },
		"volume":   func(r *TestResource) { r.TagVolume("web-0-data", app.KeyFormat, newer) },
		"forward": func(r *TestResource) {
			forward, _ := r.Incus.Forward(incustest.DefaultNetwork, "203.0.113.7")
			forward.Config[app.KeyFormat] = newer
			r.Must(r.Incus.Client(t).DeleteNetworkForward(t.Context(), incustest.DefaultNetwork, forward.ListenAddress))
			r.Must(r.Incus.Client(t).CreateNetworkForward(t.Context(), incustest.DefaultNetwork, forward))
		},
		"lock": func(r *TestResource) {
			lock := incus.Profile{Name: "lease-web-2", Config: map[string]string{app.KeyFormat: newer}}
			r.Must(r.Incus.Client(t).UseProject(lease.DefaultProject).CreateProfile(t.Context(), lock))
		},
		"private state": func(r *TestResource) {
			r.Private, _ = json.Marshal(map[string][]byte{"observation": []byte(`{"format": ` + newer + `, "replicas": []}`)})
		},
	} {
		t.Run(what, func(t *testing.T) {
			w := NewWorld(t)
			r, config := w.App(), withAllStored()
			r.MustApply(config)
			store(r)
			w.Incus.ResetRequests()
			config["image"] = "web/1.1.0"
			Says(t, r.Apply(config), "Provider is too old", "format "+newer, "Upgrade the provider")
			Says(t, r.Destroy(), "Provider is too old", "Upgrade the provider")
			if n := w.Incus.Count(ChangesObjects); n > 0 {
				t.Errorf("%d changes were sent", n)
			}
		})
	}
}

func TestNewerArgumentsAreNotImported(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(withAllStored())
	w.SetTag("web", app.KeyArguments, "2:anything")
	Says(t, w.App().ImportBy("web", nil), "Provider is too old", "Upgrade the provider")
}

func TestEditedTagIsExplainedAndTheAppCanBeDestroyed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ key, value string }{
		{app.KeyGeneration, "first"}, {app.KeyGeneration, "7"}, {app.KeyGeneration, ""}, {app.KeyReplica, ""}, {app.KeyReplica, "3"},
		{app.KeyPhase, "done"}, {app.KeyTerm, "x"}, {app.KeyFormat, "one"}, {app.KeySuspension, "{"}, {app.KeySpec, "x"}, {app.KeyType, "nginx"},
		{app.KeyPhase, "candidate"}, {app.KeyApp, "shop"},
	} {
		t.Run(c.key+"="+c.value, func(t *testing.T) {
			t.Parallel()
			w := NewWorld(t)
			r, config := w.App(), withAllStored()
			r.MustApply(config)
			before, _ := w.Incus.Instance("web")
			right := before.Config[c.key]
			command := fmt.Sprintf("`incus config set web %s=%s --project default`", c.key, right)
			if c.key == app.KeyTerm || c.key == app.KeyFormat || c.key == app.KeySuspension {
				right, command = "", fmt.Sprintf("`incus config unset web %s --project default`", c.key)
			}
			w.SetTag("web", c.key, c.value)
			w.Incus.ResetRequests()
			WarnsOf(t, r.Refresh(), "Invalid tag", c.key, strconv.Quote(c.value), command)
			Says(t, r.Apply(config), "Invalid tag", c.key, strconv.Quote(c.value), command, "Nothing was changed")
			if n := w.Incus.Count(ChangesObjects); n > 0 {
				t.Errorf("%d changes were sent", n)
			}
			w.SetTag("web", c.key, right)
			r.MustBeSettled(config)

			w.SetTag("web", c.key, c.value)
			r.MustNot("refresh", r.Refresh())
			r.MustNot("the plan that a destroy begins with", r.Plan(config).Diagnostics)
			r.MustNot("destroy", r.Destroy())
			w.Has()
		})
	}
}
