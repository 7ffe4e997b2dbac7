package provider_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// In `terraform validate`, all variables are unknown.
func TestValidateChecksKnownArgumentsIfOthersAreUnknown(t *testing.T) {
	t.Parallel()
	r := NewWorldUnconfigured(t).App()
	unknown := Values{"image": Later{}, "replicas": Later{}}
	Says(t, r.Validate(Web(unknown, Values{"health": Values{"http": Values{"port": 80, "path": "x"}}})), "Invalid health check")
	Says(t, r.Validate(Web(unknown, Values{"endpoint": floating("203.0.113.7", 24)["endpoint"]})), "VRRP not supported")
	Says(t, r.Validate(Web(unknown, Values{"limits": Values{"memory": "1G", "cpu": Later{}}})), "Invalid limit")
	r.MustNot("validate", r.Validate(Web(unknown, Values{"health": Later{}, "limits": Values{"memory": Later{}, "cpu": "0-1,3"}})))
}

func TestValidateRunsTheChecksOfTheAppTypeWithUnknownValues(t *testing.T) {
	t.Parallel()
	volume := func(path string) Values { return Values{"data": Values{"path": path}} }
	upstream := func(name string) Values { return Values{name: Values{"app": "other"}} }
	health := Values{"tcp": Values{"port": 80}}
	passwords := Values{"superuser": "a", "replication": "b"}
	for _, one := range []struct {
		kind           string
		valid, mistake Values
		summary        string
	}{
		{"generic-stateful", Values{"volumes": volume("/data"), "health": health}, Values{"volumes": nil}, "Missing volume"},
		{"web-app", Values{"volumes": volume("/data"), "params": Values{"store_path": "/data"}}, Values{"volumes": volume("/srv")}, "Missing volume"},
		{"prometheus", Values{"volumes": volume("/data")}, Values{"volumes": nil, "params": Later{}}, "Missing volume"},
		{"etcd", Values{"params": Values{"election_timeout": "2s"}}, Values{"replicas": 2, "params": Later{}}, "Even number of replicas"},
		{"galera", Values{"volumes": volume("/var/lib/mysql"), "secrets_wo": Values{"root": "a"}, "secrets_wo_version": 1}, Values{"replicas": 2, "volumes": Later{}}, "Even number of replicas"},
		{"postgres", Values{"replicas": 2, "upstreams": upstream("dcs"), "params": Values{"ttl": "30s", "synchronous": true, "synchronous_strict": true}, "secrets_wo": passwords, "secrets_wo_version": 1},
			Values{"params": Values{"ttl": "20s"}, "upstreams": Later{}}, "Invalid parameter"},
		{"postgres", Values{"volumes": volume("/data"), "params": Values{"data_path": "/data"}, "secrets_wo": passwords, "secrets_wo_version": 1}, Values{"replicas": 2}, "Missing upstream"},
		{"k8s-control-plane", Values{"replicas": 2, "upstreams": upstream("etcd"), "params": Values{"restart": []any{"restart"}}}, Values{"params": nil}, "Missing parameter"},
		{"k8s-worker", Values{"image": "debian/13", "version": "1.34.3", "upstreams": upstream("control_plane")}, Values{"version": "13"}, "Invalid version"},
		{"haproxy", Values{"upstreams": upstream("web"), "params": Values{"frontends": []any{Values{"name": "web", "port": 80, "upstream": "web"}}}},
			Values{"params": nil, "upstreams": Later{}}, "Invalid parameters"},
		{"haproxy", Values{"environment": Values{"PORT": "80"}, "params": Values{"config": "frontend web\n  bind \"*:${PORT}\""}}, Values{"environment": nil}, "Invalid parameters"},
		{"nginx", Values{"upstreams": upstream("web"), "params": Values{"sites": Values{"a": "upstream a { server {upstreams.web:80}; }"}}}, Values{"upstreams": nil}, "Invalid parameters"},
		{"caddy", Values{"upstreams": upstream("web"), "params": Values{"config": "reverse_proxy {upstreams.web:80}"}}, Values{"upstreams": nil}, "Invalid parameters"},
		{"static-site", Values{"health": health, "params": Values{"root": "/srv/www", "content": Values{"a.html": "a"}}}, Values{"health": nil}, "Invalid parameters"},
		{"agent", Values{"params": Values{"tls": Values{"ca_certificate": "a", "ca_key": Later{}}}},
			Values{"params": Values{"tls": Values{"ca_certificate": "a", "ca_key": "b"}}}, "Invalid parameters"},
	} {
		t.Run(one.kind, func(t *testing.T) {
			t.Parallel()
			r := NewWorldUnconfigured(t).App()
			valid := Web(Values{"type": one.kind, "replicas": 1, "health": nil, "endpoint": nil}, one.valid)
			Says(t, r.Validate(Web(valid, one.mistake, Values{"image": Later{}})), one.summary)
			for _, config := range withOneUnknown(valid) {
				r.MustNot("validate", r.Validate(config.(Values)))
			}
		})
	}
}

// withOneUnknown returns every variant of v in which exactly one value, at any depth, is unknown.
func withOneUnknown(v any) []any {
	var all []any
	switch v := v.(type) {
	case Values:
		for key, field := range v {
			for _, unknown := range append(withOneUnknown(field), Later{}) {
				changed := maps.Clone(v)
				changed[key] = unknown
				all = append(all, changed)
			}
		}
	case []any:
		for n, item := range v {
			for _, unknown := range append(withOneUnknown(item), Later{}) {
				all = append(all, slices.Replace(slices.Clone(v), n, n+1, unknown))
			}
		}
	}
	return all
}

func TestValidateChecksTheProviderWithoutReadingFiles(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	validate := func(config Values) []*tfprotov6.Diagnostic {
		ty := w.Schema.Provider.ValueType()
		resp, err := w.Server.ValidateProviderConfig(t.Context(), &tfprotov6.ValidateProviderConfigRequest{Config: w.Dynamic(ty, w.Encode(ty, config))})
		w.Must(err)
		return resp.Diagnostics
	}
	Says(t, validate(Values{"address": "incus.example.net:8443"}), "Invalid provider configuration", "https://host:port")
	Says(t, validate(Values{"image_remotes": Values{"lab": Values{"server": "http://images.example.net"}}}), "Invalid image remote", "not encrypted")
	w.MustNot("validate", validate(Values{
		"address": Later{}, "client_certificate": "/nonexistent", "client_key": "/nonexistent",
		"image_remotes": Values{"lab": Values{"server": Later{}, "protocol": "incus", "certificate": "/nonexistent"}},
	}))
}

func TestValidateChecksTheNameInADataSource(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	Says(t, w.ValidateAppData("My App"), "Invalid name")
	w.MustNot("validate", w.ValidateAppData(Later{}))
}

func TestUnknownObjectsCanBePlanned(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	for _, unknown := range []Values{
		{"volumes": Values{"data": Later{}}},
		{"files": Values{"/etc/motd": Later{}}},
		{"devices": Values{"gpu": Later{}}},
		{"upstreams": Values{"db": Later{}}},
		{"endpoint": Values{"listen_address": "203.0.113.7", "ports": []any{Later{}}}},
	} {
		r.MustNot("validate", r.Validate(Web(unknown)))
		r.MustNot("plan", r.Plan(Web(unknown)).Diagnostics)
	}
	Says(t, r.Validate(Web(Values{"volumes": Values{"data": Values{"size": Later{}}}})), "Missing Configuration for Required Attribute")
	r.Configure(Values{"image_remotes": Values{"work": Later{}}})
	r.MustNot("plan", r.Plan(Web(Values{"image": "work:web:1.0.0"})).Diagnostics)
}
