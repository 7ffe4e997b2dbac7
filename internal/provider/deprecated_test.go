package provider_test

import (
	"maps"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

func TestDeprecatedProviderArgumentsTakeEffect(t *testing.T) {
	t.Parallel()
	w := newWorldUnconfigured(t)
	w.configure(values{"coordination_project": "default", "lease_wait": "1s"})
	w.app().mustApply(web())
	if len(w.incus.Profiles(lease.DefaultProject)) > 0 || len(w.incus.Profiles("default")) != 2 {
		t.Errorf("the lock must be in the project default, which has the profiles %v", w.incus.Profiles("default"))
	}
	says(t, w.tryConfigure(values{"lease_wait": "soon"}), "Invalid duration", "soon")
	says(t, w.tryConfigure(values{"lease_wait": "1s", "lock_timeout": "2s"}), "Invalid Attribute Combination", "lock_timeout")
}

func TestDeprecatedEnvironmentVariablesTakeEffect(t *testing.T) {
	t.Setenv("HOMELABOPS_COORDINATION_PROJECT", "default")
	w := newWorldUnconfigured(t)
	warnsOf(t, w.tryConfigure(values{}), "Deprecated name", "HOMELABOPS_COORDINATION_PROJECT", "HOMELABOPS_LOCK_PROJECT")
	w.app().mustApply(web())
	if len(w.incus.Profiles("default")) != 2 {
		t.Errorf("the lock must be in the project default, which has the profiles %v", w.incus.Profiles("default"))
	}
	t.Setenv("HOMELABOPS_LEASE_WAIT", "soon")
	says(t, w.tryConfigure(values{}), "Invalid duration", "soon")
	t.Setenv("HOMELABOPS_LOCK_TIMEOUT", "1s")
	w.configure(values{})
}

func TestDeprecatedAttributesOfAnApp(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r, config := w.app(), web()
	overrides := values{"1": values{"environment": values{"ROOM": "attic"}}}
	config["per_member"] = overrides
	config["secrets_wo"] = values{"token": "secret"}
	config["secrets_wo_version"] = 1
	warnsOf(t, r.validate(config), "Attribute Deprecated", "overrides")
	r.mustApply(config)
	r.expect("members", at(r.state, "instances"))
	r.expect("rollout_plan.steps", "[create web-0-g0; create web-1-g0]")
	if i, _ := w.incus.Instance("web-1-g0"); i.Config["environment.ROOM"] != "attic" || i.Config["environment.HOMELABOPS_MEMBER"] != "1" {
		t.Errorf("the instance has %v", i.Config)
	}
	if content, info, _ := w.incus.File("web-1-g0", renderer.DeprecatedSecretsPath+"token"); string(content) != "secret" || info.Mode != 0o400 {
		t.Errorf("the former folder has the secret %q with mode %o", content, info.Mode)
	}

	config["overrides"] = overrides
	says(t, r.validate(config), "Invalid Attribute Combination", "overrides")
	delete(config, "per_member")
	r.mustApply(config)
	w.has("web-0-g0", "web-1-g0")
	config["image"] = "web/1.1.0"
	r.plan(config).expect(t, "rollout_plan.steps", "[replace web-0-g0 with web-0-g1; replace web-1-g0 with web-1-g1]")

	delete(config, "overrides")
	config["per_member"] = values{"7": values{}}
	says(t, r.validate(config), "Unknown replica", "per_member has an entry")
}

func TestDeprecatedNamesInValuesAreWarnedAbout(t *testing.T) {
	t.Parallel()
	r := newWorld(t).app()
	for successor, change := range map[string]values{
		"HOMELABOPS_REPLICA":       {"files": values{"/run.sh": values{"content": "echo $HOMELABOPS_MEMBER"}}},
		"/etc/homelab-ops/secrets": {"environment": values{"TOKEN_FILE": "/etc/homelabops/secrets/token"}},
		"working_dir":              {"config": values{"oci.cwd": "/srv"}},
		"Remove it":                {"type": "haproxy", "params": values{"config": "frontend a\n bind :80\n", "config_path": "/etc/lb.cfg"}},
	} {
		config := web()
		maps.Copy(config, change)
		warnsOf(t, r.validate(config), "Deprecated name", successor)
	}
	config := web()
	config["config"], config["working_dir"] = values{"oci.cwd": "/srv"}, "/app"
	says(t, r.validate(config), "Reserved configuration key", "oci.cwd")
	if diagnostics := r.validate(web()); len(diagnostics) > 0 {
		t.Errorf("a configuration without deprecated names got:\n%s", texts(diagnostics))
	}
}

func TestVolumeMayCoverTheFormerFolderOfSecrets(t *testing.T) {
	t.Parallel()
	config := withAllStored()
	config["volumes"] = values{"data": values{"path": "/etc/homelabops"}}
	config["secrets_wo"], config["secrets_wo_version"] = values{"token": "secret"}, 1
	newWorld(t).app().mustApply(config)
}

func TestHAProxyUsesItsDeprecatedConfigPath(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	config := web()
	config["type"], config["params"] = "haproxy", values{"config": "frontend a\n bind :80\n", "config_path": "/etc/lb.cfg"}
	w.app().mustApply(config)
	if _, _, there := w.incus.File("web-0-g0", "/etc/lb.cfg"); !there {
		t.Error("the configuration is not at config_path")
	}
}
