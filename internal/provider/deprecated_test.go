package provider_test

import (
	"maps"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestDeprecatedProviderArgumentsTakeEffect(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"coordination_project": "default", "lease_wait": "1s"})
	w.App().MustApply(Web())
	if len(w.Incus.Profiles(lease.DefaultProject)) > 0 || len(w.Incus.Profiles("default")) != 2 {
		t.Errorf("the lock must be in the project default, which has the profiles %v", w.Incus.Profiles("default"))
	}
	Says(t, w.TryConfigure(Values{"lease_wait": "soon"}), "Invalid duration", "soon")
	Says(t, w.TryConfigure(Values{"lease_wait": "1s", "lock_timeout": "2s"}), "Invalid Attribute Combination", "lock_timeout")
}

func TestDeprecatedEnvironmentVariablesTakeEffect(t *testing.T) {
	t.Setenv("HOMELABOPS_COORDINATION_PROJECT", "default")
	w := NewWorldUnconfigured(t)
	WarnsOf(t, w.TryConfigure(Values{}), "Deprecated name", "HOMELABOPS_COORDINATION_PROJECT", "HOMELABOPS_LOCK_PROJECT")
	w.App().MustApply(Web())
	if len(w.Incus.Profiles("default")) != 2 {
		t.Errorf("the lock must be in the project default, which has the profiles %v", w.Incus.Profiles("default"))
	}
	t.Setenv("HOMELABOPS_LEASE_WAIT", "soon")
	Says(t, w.TryConfigure(Values{}), "Invalid duration", "soon")
	t.Setenv("HOMELABOPS_LOCK_TIMEOUT", "1s")
	w.Configure(Values{})
}

func TestDeprecatedAttributesOfAnApp(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, config := w.App(), Web()
	overrides := Values{"1": Values{"environment": Values{"ROOM": "attic"}}}
	config["per_member"] = overrides
	config["secrets_wo"] = Values{"token": "secret"}
	config["secrets_wo_version"] = 1
	WarnsOf(t, r.Validate(config), "Attribute Deprecated", "overrides")
	r.MustApply(config)
	r.Expect("members", At(r.State, "instances"))
	r.Expect("rollout_plan.steps", "[create web-0-g0; create web-1-g0]")
	if i, _ := w.Incus.Instance("web-1-g0"); i.Config["environment.ROOM"] != "attic" || i.Config["environment.HOMELABOPS_MEMBER"] != "1" {
		t.Errorf("the instance has %v", i.Config)
	}
	if content, info, _ := w.Incus.File("web-1-g0", renderer.DeprecatedSecretsPath+"token"); string(content) != "secret" || info.Mode != 0o400 {
		t.Errorf("the former folder has the secret %q with mode %o", content, info.Mode)
	}

	config["overrides"] = overrides
	Says(t, r.Validate(config), "Invalid Attribute Combination", "overrides")
	delete(config, "per_member")
	r.MustApply(config)
	w.Has("web-0-g0", "web-1-g0")
	config["image"] = "web/1.1.0"
	r.Plan(config).Expect(t, "rollout_plan.steps", "[replace web-0-g0 with web-0-g1; replace web-1-g0 with web-1-g1]")

	delete(config, "overrides")
	config["per_member"] = Values{"7": Values{}}
	Says(t, r.Validate(config), "Unknown replica", "per_member has an entry")
}

func TestDeprecatedNamesInValuesAreWarnedAbout(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	for successor, change := range map[string]Values{
		"HOMELABOPS_REPLICA":       {"files": Values{"/run.sh": Values{"content": "echo $HOMELABOPS_MEMBER"}}},
		"/etc/homelab-ops/secrets": {"environment": Values{"TOKEN_FILE": "/etc/homelabops/secrets/token"}},
		"working_dir":              {"config": Values{"oci.cwd": "/srv"}},
		"Remove it":                {"type": "haproxy", "params": Values{"config": "frontend a\n bind :80\n", "config_path": "/etc/lb.cfg"}},
	} {
		config := Web()
		maps.Copy(config, change)
		WarnsOf(t, r.Validate(config), "Deprecated name", successor)
	}
	config := Web()
	config["config"], config["working_dir"] = Values{"oci.cwd": "/srv"}, "/app"
	Says(t, r.Validate(config), "Reserved configuration key", "oci.cwd")
	if diagnostics := r.Validate(Web()); len(diagnostics) > 0 {
		t.Errorf("a configuration without deprecated names got:\n%s", Texts(diagnostics))
	}
}

func TestVolumeMayCoverTheFormerFolderOfSecrets(t *testing.T) {
	t.Parallel()
	config := withAllStored()
	config["volumes"] = Values{"data": Values{"path": "/etc/homelabops"}}
	config["secrets_wo"], config["secrets_wo_version"] = Values{"token": "secret"}, 1
	NewWorld(t).App().MustApply(config)
}

func TestHAProxyUsesItsDeprecatedConfigPath(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	config := Web()
	config["type"], config["params"] = "haproxy", Values{"config": "frontend a\n bind :80\n", "config_path": "/etc/lb.cfg"}
	w.App().MustApply(config)
	if _, _, there := w.Incus.File("web-0-g0", "/etc/lb.cfg"); !there {
		t.Error("the configuration is not at config_path")
	}
}
