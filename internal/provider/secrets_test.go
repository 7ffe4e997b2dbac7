package provider_test

import (
	"encoding/json"
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const canary = "canary-6f1d"

func TestSecretsAreOnlyInFilesOfTheInstance(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := func(version int, secrets Values) Values {
		return Web(Values{"replicas": 2, "secrets_wo": secrets, "secrets_wo_version": version, "secrets_uid": 70})
	}
	first := config(1, Values{"token": canary, "1/token": canary + "-of-1"})
	r.MustApply(first)
	r.MustBeSettled(first)
	for instance, want := range map[string]string{"web-0-g0": canary, "web-1-g0": canary + "-of-1"} {
		content, info, ok := w.Incus.File(instance, "/etc/homelab-ops/secrets/token")
		if !ok || string(content) != want || info.Mode != 0o400 || info.UID != 70 {
			t.Errorf("the secret in %s is %q (%+v), want %q with mode 0400 and user 70", instance, content, info, want)
		}
	}
	held, err := json.Marshal(w.Incus.Instances())
	if err != nil {
		t.Fatal(err)
	}
	for where, text := range map[string]string{"the state": r.State.String(), "private state": string(r.Private), "the instances' configuration": string(held)} {
		if strings.Contains(text, canary) {
			t.Errorf("the secret is in %s", where)
		}
	}

	// Changed secrets are detected only if secrets_wo_version changes too. The instances are then replaced.
	if c := r.Plan(config(1, Values{"token": "another"})); !c.Empty(r) {
		t.Error("the plan has changes although secrets_wo_version is the same")
	}
	r.MustApply(config(2, Values{"token": "another"}))
	r.Expect("instances.0.instance", "web-0-g1")
	if content, _, _ := w.Incus.File("web-1-g1", "/etc/homelab-ops/secrets/token"); string(content) != "another" {
		t.Errorf("the secret in the new instance is %q, want another", content)
	}
}

func TestUnknownSecretsDoNotChangeThePlan(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	known := Web(Values{"secrets_wo": Values{"token": canary}, "secrets_wo_version": 1})
	r.MustApply(known)
	if c := r.Plan(Web(Values{"secrets_wo": Later{}, "secrets_wo_version": 1})); !c.Empty(r) || HasError(c.Diagnostics) {
		t.Errorf("the plan failed or is not empty: %s", Texts(c.Diagnostics))
	}
}
