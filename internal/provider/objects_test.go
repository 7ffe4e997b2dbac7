package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestNodesOfACluster(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithMembers("gamma", "alpha", "beta"), incustest.WithGroup("edge", "gamma", "beta"))
	w.Incus.OfflineMember("beta")
	w.Incus.SetMemberStatus("alpha", "Evacuated")
	for filter, one := range map[string]struct {
		config Values
		names  string
	}{
		"none":                 {nil, "[alpha; beta; gamma]"},
		"online":               {Values{"status": "online"}, "[gamma]"},
		"offline":              {Values{"status": "offline"}, "[beta]"},
		"evacuated":            {Values{"status": "evacuated"}, "[alpha]"},
		"group":                {Values{"group": "edge"}, "[beta; gamma]"},
		"group and status":     {Values{"group": "edge", "status": "online"}, "[gamma]"},
		"architecture":         {Values{"architecture": "x86_64"}, "[alpha; beta; gamma]"},
		"another architecture": {Values{"architecture": "aarch64"}, "[]"},
		"role":                 {Values{"role": "database"}, "[alpha; beta; gamma]"},
		"a role without nodes": {Values{"role": "ovn-chassis"}, "[]"},
		"a missing group":      {Values{"group": "attic"}, "[]"},
	} {
		t.Run(filter, func(t *testing.T) {
			state, diagnostics := w.Nodes(one.config)
			w.MustNot("read", diagnostics)
			if got := At(state, "names"); got != one.names {
				t.Errorf("names are %s, want %s", got, one.names)
			}
		})
	}
}

func TestNodesOfAStandaloneServer(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for _, filter := range []Values{nil, {"status": "online"}, {"group": "edge"}, {"role": "database"}} {
		state, diagnostics := w.Nodes(filter)
		w.MustNot("read", diagnostics)
		if got := At(state, "nodes"); got != "[{address=- architecture=x86_64 description=- groups=[] message=- name=incustest roles=[] status=online}]" {
			t.Errorf("nodes are %s", got)
		}
	}
	state, _ := w.Nodes(Values{"status": "offline"})
	if got := At(state, "names"); got != "[]" {
		t.Errorf("offline nodes are %s", got)
	}
}

func TestNodesOfAnUnknownServer(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"address": Later{}})
	_, diagnostics := w.Nodes(nil)
	Says(t, diagnostics, "Provider configuration is not known yet", "list the nodes")
}

func TestFunctions(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	for _, one := range []struct {
		name      string
		arguments []string
		result    string
		failure   string
	}{
		{"classify_change", []string{"nginx", "1.26.0", "1.26.1"}, "patch", ""},
		{"classify_change", []string{"nginx", "1.26.0", "1.27.0"}, "minor", ""},
		{"classify_change", []string{"nginx", "2.0.0", "1.27.0"}, "downgrade", ""},
		{"classify_change", []string{"nginx", "latest", "1.27.0"}, "unknown", ""},
		{"classify_change", []string{"ngnix", "1", "2"}, "", `unknown App type "ngnix". Did you mean "nginx"? Valid types: agent, alloy, caddy, etcd, galera, generic-stateful, `},
		{"check_change", []string{"nginx", "1.26.0", "1.27.0"}, "{allowed=true caution=- change=minor reason=- way_out=-}", ""},
		{"check_change", []string{"prometheus", "3.5.0+ds-1", "2.53.3+ds1-4"}, "{allowed=false caution=- change=downgrade reason=Prometheus 2.53.3+ds1-4 can't read the data of Prometheus 3 " +
			"way_out=Use 2.55 or 2.53.5, or create a new App with an empty volume}", ""},
		{"check_change", []string{"prometheus", "2.53.3+ds1-4", "3.5.0+ds-1"}, "{allowed=true caution=2.53.3+ds1-4 may not be able to read the data of 3.5.0+ds-1: " +
			"after this update you can only downgrade to 2.55, or to 2.53.5 or a later 2.53 release change=major reason=- way_out=-}", ""},
		{"check_change", []string{"prometheus", "latest", "2.53.3"}, "{allowed=true caution=- change=unknown reason=- way_out=-}", ""},
		{"check_change", []string{"ngnix", "1", "2"}, "", `unknown App type "ngnix". Did you mean "nginx"?`},
		{"parse_image", []string{"web/1.27.3"}, "{alias=web/1.27.3 digest=- fingerprint=- remote=- tag=- version=1.27.3}", ""},
		{"parse_image", []string{"docker:library/nginx:1.27"}, "{alias=library/nginx digest=- fingerprint=- remote=docker tag=1.27 version=1.27}", ""},
		{"parse_image", []string{"a b"}, "", `image "a b" contains a space or line break.`},
	} {
		result, failure := w.Call(one.name, one.arguments...)
		if result != one.result || !strings.HasPrefix(failure, one.failure) || (failure == "") != (one.failure == "") {
			t.Errorf("%s%q returned %s, error %q", one.name, one.arguments, result, failure)
		}
	}
}
