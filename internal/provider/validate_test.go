package provider_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// In `terraform validate`, all variables are unknown.
func TestValidateChecksKnownArgumentsIfOthersAreUnknown(t *testing.T) {
	t.Parallel()
	r := newWorldUnconfigured(t).app()
	unknown := values{"image": later{}, "replicas": later{}}
	says(t, r.validate(web(unknown, values{"health": values{"http": values{"port": 80, "path": "x"}}})), "Invalid health check")
	says(t, r.validate(web(unknown, values{"endpoint": floating("203.0.113.7", 24)["endpoint"]})), "VRRP not supported")
	says(t, r.validate(web(unknown, values{"limits": values{"memory": "1G", "cpu": later{}}})), "Invalid limit")
	r.mustNot("validate", r.validate(web(unknown, values{"health": later{}, "limits": values{"memory": later{}, "cpu": "0-1,3"}})))
}

func TestValidateRunsTheChecksOfTheAppTypeWithUnknownValues(t *testing.T) {
	t.Parallel()
	volume := func(path string) values { return values{"data": values{"path": path}} }
	upstream := func(name string) values { return values{name: values{"app": "other"}} }
	health := values{"tcp": values{"port": 80}}
	passwords := values{"superuser": "a", "replication": "b"}
	for _, one := range []struct {
		kind           string
		valid, mistake values
		summary        string
	}{
		{"generic-stateful", values{"volumes": volume("/data"), "health": health}, values{"volumes": nil}, "Missing volume"},
		{"web-app", values{"volumes": volume("/data"), "params": values{"store_path": "/data"}}, values{"volumes": volume("/srv")}, "Missing volume"},
		{"prometheus", values{"volumes": volume("/data")}, values{"volumes": nil, "params": later{}}, "Missing volume"},
		{"etcd", values{"params": values{"election_timeout": "2s"}}, values{"replicas": 2, "params": later{}}, "Even number of replicas"},
		{"galera", values{"volumes": volume("/var/lib/mysql"), "secrets_wo": values{"root": "a"}, "secrets_wo_version": 1}, values{"replicas": 2, "volumes": later{}}, "Even number of replicas"},
		{"postgres", values{"replicas": 2, "upstreams": upstream("dcs"), "params": values{"ttl": "30s", "synchronous": true, "synchronous_strict": true}, "secrets_wo": passwords, "secrets_wo_version": 1},
			values{"params": values{"ttl": "20s"}, "upstreams": later{}}, "Invalid parameter"},
		{"postgres", values{"volumes": volume("/data"), "params": values{"data_path": "/data"}, "secrets_wo": passwords, "secrets_wo_version": 1}, values{"replicas": 2}, "Missing upstream"},
		{"k8s-control-plane", values{"replicas": 2, "upstreams": upstream("etcd"), "params": values{"restart": []any{"restart"}}}, values{"params": nil}, "Missing parameter"},
		{"k8s-worker", values{"image": "debian/13", "version": "1.34.3", "upstreams": upstream("control_plane")}, values{"version": "13"}, "Invalid version"},
		{"haproxy", values{"upstreams": upstream("web"), "params": values{"frontends": []any{values{"name": "web", "port": 80, "upstream": "web"}}}},
			values{"params": nil, "upstreams": later{}}, "Invalid parameters"},
		{"haproxy", values{"environment": values{"PORT": "80"}, "params": values{"config": "frontend web\n  bind \"*:${PORT}\""}}, values{"environment": nil}, "Invalid parameters"},
		{"nginx", values{"upstreams": upstream("web"), "params": values{"sites": values{"a": "upstream a { server {upstreams.web:80}; }"}}}, values{"upstreams": nil}, "Invalid parameters"},
		{"caddy", values{"upstreams": upstream("web"), "params": values{"config": "reverse_proxy {upstreams.web:80}"}}, values{"upstreams": nil}, "Invalid parameters"},
		{"static-site", values{"health": health, "params": values{"root": "/srv/www", "content": values{"a.html": "a"}}}, values{"health": nil}, "Invalid parameters"},
		{"agent", values{"params": values{"tls": values{"ca_certificate": "a", "ca_key": later{}}}},
			values{"params": values{"tls": values{"ca_certificate": "a", "ca_key": "b"}}}, "Invalid parameters"},
	} {
		t.Run(one.kind, func(t *testing.T) {
			t.Parallel()
			r := newWorldUnconfigured(t).app()
			valid := web(values{"type": one.kind, "replicas": 1, "health": nil, "endpoint": nil}, one.valid)
			says(t, r.validate(web(valid, one.mistake, values{"image": later{}})), one.summary)
			for _, config := range withOneUnknown(valid) {
				r.mustNot("validate", r.validate(config.(values)))
			}
		})
	}
}

// withOneUnknown returns every variant of v in which exactly one value, at any depth, is unknown.
func withOneUnknown(v any) []any {
	var all []any
	switch v := v.(type) {
	case values:
		for key, field := range v {
			for _, unknown := range append(withOneUnknown(field), later{}) {
				changed := maps.Clone(v)
				changed[key] = unknown
				all = append(all, changed)
			}
		}
	case []any:
		for n, item := range v {
			for _, unknown := range append(withOneUnknown(item), later{}) {
				all = append(all, slices.Replace(slices.Clone(v), n, n+1, unknown))
			}
		}
	}
	return all
}

func TestValidateChecksTheProviderWithoutReadingFiles(t *testing.T) {
	t.Parallel()
	w := newWorldUnconfigured(t)
	validate := func(config values) []*tfprotov6.Diagnostic {
		ty := w.schema.Provider.ValueType()
		resp, err := w.server.ValidateProviderConfig(t.Context(), &tfprotov6.ValidateProviderConfigRequest{Config: w.dynamic(ty, w.encode(ty, config))})
		w.must(err)
		return resp.Diagnostics
	}
	says(t, validate(values{"address": "incus.example.net:8443"}), "Invalid provider configuration", "https://host:port")
	says(t, validate(values{"image_remotes": values{"lab": values{"server": "http://images.example.net"}}}), "Invalid image remote", "not encrypted")
	w.mustNot("validate", validate(values{
		"address": later{}, "client_certificate": "/nonexistent", "client_key": "/nonexistent",
		"image_remotes": values{"lab": values{"server": later{}, "protocol": "incus", "certificate": "/nonexistent"}},
	}))
}

func TestValidateChecksTheNameInADataSource(t *testing.T) {
	t.Parallel()
	w := newWorldUnconfigured(t)
	says(t, w.validateAppData("My App"), "Invalid name")
	w.mustNot("validate", w.validateAppData(later{}))
}

func (w *world) validateAppData(name any) []*tfprotov6.Diagnostic {
	w.t.Helper()
	ty := w.schema.DataSourceSchemas[appType].ValueType()
	resp, err := w.server.ValidateDataResourceConfig(w.t.Context(), &tfprotov6.ValidateDataResourceConfigRequest{
		TypeName: appType, Config: w.dynamic(ty, w.encode(ty, values{"name": name})),
	})
	w.must(err)
	return resp.Diagnostics
}

func TestUnknownObjectsCanBePlanned(t *testing.T) {
	t.Parallel()
	r := newWorld(t).app()
	for _, unknown := range []values{
		{"volumes": values{"data": later{}}},
		{"files": values{"/etc/motd": later{}}},
		{"devices": values{"gpu": later{}}},
		{"upstreams": values{"db": later{}}},
		{"endpoint": values{"listen_address": "203.0.113.7", "ports": []any{later{}}}},
	} {
		r.mustNot("validate", r.validate(web(unknown)))
		r.mustNot("plan", r.plan(web(unknown)).diagnostics)
	}
	says(t, r.validate(web(values{"volumes": values{"data": values{"size": later{}}}})), "Missing Configuration for Required Attribute")
	r.configure(values{"image_remotes": values{"work": later{}}})
	r.mustNot("plan", r.plan(web(values{"image": "work:web:1.0.0"})).diagnostics)
}
