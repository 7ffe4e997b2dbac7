package provider_test

import (
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// hostile are strings that could break out of a value in a configuration file, script, path or URL.
var hostile = []string{
	"a\nb: c", "a\r\nb", "a\"; touch /x; \"", "a' b '", "$(touch /x)", "`touch /x`", "a; b", "a} b {", "a # b", "../../x", "/../x", "a\x1bb", "a\tb", "a\u2028b", "a\u0085b",
	"${HOME}", "$uri", "a\\", "a & b | c", "a?b=c&project=d", "a or status eq running", "-rf", "{{a}}", "%s%n",
}

// verbatim has the parameters that contain a complete configuration or file. Renderers write them unchanged.
var verbatim = []string{"alloy.config", "caddy.config", "haproxy.config", "nginx.config", "nginx.sites", "prometheus.config", "static-site.content"}

// subject returns a valid App of the given type.
func subject(r renderer.Renderer) renderer.App {
	volume := renderer.Volume{Name: "data", Path: "/var/lib/app", Size: "1GiB"}
	replicas := []renderer.UpstreamReplica{{Replica: "0", Instance: "db-g0", Address: "192.0.2.1"}}
	a := renderer.App{AppSpec: renderer.AppSpec{
		Name: "web", Type: r.Type().Name, Image: "web/1.0.0", Version: "1.0.0", Replicas: 1,
		Health: &renderer.Health{TCP: &renderer.TCPProbe{Port: 80}}, Params: renderer.Params{},
	}}
	switch a.Type {
	case "haproxy":
		a.Params["frontends"] = []any{map[string]any{"name": "db", "port": 80, "upstream": "db", "check": map[string]any{"type": "http"}}}
		a.Upstreams = map[string]renderer.Upstream{"db": {App: "db", Type: "generic-stateless", Replicas: replicas}}
	case "postgres":
		a.Upstreams = map[string]renderer.Upstream{"dcs": {App: "dcs", Type: "etcd", Replicas: replicas}}
		a.Secrets = map[string]string{"superuser": "a", "replication": "b", "restapi": "c"}
		volume.Path = "/var/lib/postgresql/data"
		a.Volumes = []renderer.Volume{volume}
	case "prometheus", "web-app", "generic-stateful":
		a.Volumes = []renderer.Volume{volume}
	case "galera":
		volume.Path = "/var/lib/mysql"
		a.Volumes = []renderer.Volume{volume}
	case "caddy":
		a.Params["config"] = ":80"
	case "alloy":
		a.Params["config"] = "logging {}"
	case "static-site":
		a.Params["content"] = map[string]any{"index.html": "hello"}
	}
	return a
}

// place is a string parameter, and a function that sets it.
type place struct {
	name string
	put  func(given map[string]any, text string)
}

// places returns all string parameters of a specification.
func places(of string, spec []renderer.Param) []place {
	var all []place
	for _, p := range spec {
		name := of + "." + p.Name
		inner := func(in place) place {
			return place{in.name, func(given map[string]any, text string) {
				if p.Kind == renderer.List {
					items, _ := given[p.Name].([]any)
					if len(items) == 0 {
						items = []any{map[string]any{}}
					}
					fields := maps.Clone(items[0].(map[string]any))
					in.put(fields, text)
					given[p.Name] = []any{fields}
					return
				}
				fields, _ := given[p.Name].(map[string]any)
				fields = maps.Clone(fields)
				if fields == nil {
					fields = map[string]any{}
				}
				in.put(fields, text)
				given[p.Name] = fields
			}}
		}
		switch {
		case slices.Contains(verbatim, name):
		case p.Kind == renderer.String || p.Kind == renderer.Duration:
			all = append(all, place{name, func(given map[string]any, text string) { given[p.Name] = text }})
		case p.Kind == renderer.Texts:
			all = append(all, place{name + "'s key", func(given map[string]any, text string) { given[p.Name] = map[string]any{text: "1"} }},
				place{name + "'s value", func(given map[string]any, text string) { given[p.Name] = map[string]any{"work_mem": text} }})
		case p.Kind == renderer.List && p.Fields == nil:
			for _, before := range []string{"", "host all all all ", "--log.level="} {
				all = append(all, place{name, func(given map[string]any, text string) { given[p.Name] = []any{before + text} }})
			}
		case p.Kind == renderer.Object || p.Kind == renderer.List:
			for _, in := range places(name, p.Fields) {
				all = append(all, inner(in))
			}
		}
	}
	return all
}

// rendered returns an App's files, by path.
func rendered(r renderer.Renderer, a renderer.App) (map[string]string, []renderer.Problem) {
	checked, problems := renderer.CheckParams(r.Type().Params, a.Params)
	if len(problems) > 0 {
		return nil, problems
	}
	a.Params = checked
	if problems := renderer.Check(r, a); len(problems) > 0 {
		return nil, problems
	}
	spec, err := r.Desired(a, app.Identity{App: a.Name, Replica: "0"})
	if err != nil {
		return nil, []renderer.Problem{{Path: "params", Detail: err.Error()}}
	}
	files := map[string]string{}
	for _, f := range slices.Concat(spec.Files, spec.InPlace.Files) {
		files[f.Path] = f.Content
	}
	return files, nil
}

// Each string parameter must be written as a single value, or refused with an error that names the parameter.
func TestHostileParametersCannotInjectConfiguration(t *testing.T) {
	t.Parallel()
	types, err := provider.Types()
	if err != nil {
		t.Fatal(err)
	}
	refused, harmless := 0, 0
	for _, kind := range types.Types() {
		r, err := types.Get(kind)
		if err != nil {
			t.Fatal(err)
		}
		if _, problems := rendered(r, subject(r)); len(problems) > 0 {
			t.Fatalf("%s: the valid App is refused: %v", kind, problems)
		}
		for _, at := range places(kind, r.Type().Params) {
			for _, text := range hostile {
				a := subject(r)
				a.Params = maps.Clone(a.Params)
				at.put(a.Params, text)
				files, problems := rendered(r, a)
				if len(problems) > 0 {
					refused++
					parameter := strings.Split(strings.TrimSuffix(strings.TrimSuffix(at.name, "'s key"), "'s value"), ".")[1]
					if !slices.ContainsFunc(problems, func(p renderer.Problem) bool { return strings.Contains(p.Path+p.Detail, parameter) }) {
						t.Errorf("%s = %q is refused, but the error does not name the parameter: %v", at.name, text, problems)
					}
					continue
				}
				harmless++
				for file, content := range files {
					if why := escapes(file, content, text); why != "" {
						t.Errorf("%s = %q: %s in %s:\n%s", at.name, text, why, file, content)
					}
				}
			}
		}
	}
	t.Logf("%d refused, %d harmless", refused, harmless)
}

// escapes returns how a string breaks out of its value in a file; empty if it does not.
func escapes(file, content, text string) string {
	if ext := path.Ext(file); ext != ".yml" && ext != ".yaml" {
		special := "\"'`$;{}#\\|"
		if strings.HasPrefix(file, "/etc/default/") {
			special = "\"'`$\\" // in double quotes
		}
		if strings.Contains(content, text) && strings.ContainsFunc(text, func(r rune) bool {
			return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(special, r)
		}) {
			return "the text is not escaped"
		}
		return ""
	}
	var parsed any
	if err := yaml.Unmarshal([]byte(content), &parsed); err != nil {
		return "the text makes the YAML invalid: " + err.Error()
	}
	if !strings.Contains(fmt.Sprint(parsed), text) {
		return ""
	}
	if !holds(reflect.ValueOf(parsed), text) {
		return "the text is not a single value"
	}
	return ""
}

// holds reports whether a value or a key in a YAML document ends with text.
func holds(v reflect.Value, text string) bool {
	switch v.Kind() {
	case reflect.Interface:
		return holds(v.Elem(), text)
	case reflect.String:
		return strings.HasSuffix(v.String(), text)
	case reflect.Slice:
		for n := range v.Len() {
			if holds(v.Index(n), text) {
				return true
			}
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			if holds(key, text) || holds(v.MapIndex(key), text) {
				return true
			}
		}
	}
	return false
}

// Each invalid name must cause an error, or a warning that the object is missing on the server. The message must name the argument.
func TestHostileNamesAreRefusedAtPlan(t *testing.T) {
	t.Parallel()
	probe := Values{"tcp": Values{"port": 80}}
	for name, put := range map[string]func(text string) Values{
		"name":         func(text string) Values { return Values{"name": text} },
		"type":         func(text string) Values { return Values{"type": text} },
		"image":        func(text string) Values { return Values{"image": text} },
		"network":      func(text string) Values { return Values{"network": text} },
		"storage_pool": func(text string) Values { return Values{"storage_pool": text} },
		"profiles":     func(text string) Values { return Values{"profiles": []any{"default", text}} },
		"environment":  func(text string) Values { return Values{"environment": Values{text: "x"}} },
		"config":       func(text string) Values { return Values{"config": Values{text: "x"}} },
		"limits":       func(text string) Values { return Values{"limits": Values{text: "1"}} },
		"files":        func(text string) Values { return Values{"files": Values{text: Values{"content": "x"}}} },
		"files below": func(text string) Values {
			return Values{"files": Values{"/etc/" + text + "/..": Values{"content": "x"}}}
		},
		"volumes": func(text string) Values { return Values{"volumes": Values{text: Values{"path": "/data"}}} },
		"path":    func(text string) Values { return Values{"volumes": Values{"data": Values{"path": text}}} },
		"devices": func(text string) Values { return Values{"devices": Values{text: Values{"type": text}}} },
		"upstreams": func(text string) Values {
			return Values{"type": "haproxy", "upstreams": Values{text: Values{"app": "default/db"}}}
		},
		"app": func(text string) Values {
			return Values{"type": "haproxy", "upstreams": Values{"db": Values{"app": text}}}
		},
		"secrets_wo": func(text string) Values { return Values{"secrets_wo": Values{text: "x"}, "secrets_wo_version": 1} },
		"secrets_wo of a replica": func(text string) Values {
			return Values{"secrets_wo": Values{"0/" + text: "x"}, "secrets_wo_version": 1}
		},
		"listen_address": func(text string) Values {
			return Values{"endpoint": Values{"listen_address": text, "ports": []any{Values{"listen": 80}}}}
		},
		"overrides": func(text string) Values {
			return Values{"overrides": Values{text: Values{"environment": Values{"A": "b"}}}}
		},
		"path of the probe": func(text string) Values {
			return Values{"health": Values{"http": Values{"port": 80, "path": "/\n" + text}}}
		},
		"host of the probe": func(text string) Values {
			return Values{"health": Values{"http": Values{"port": 80, "host": text + "\r\nX: y"}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			for _, text := range sample.Few(t, 6, hostile) {
				config := Values{"name": "web", "type": "generic-stateless", "image": "web/1.0.0", "replicas": 1, "health": probe}
				maps.Copy(config, put(text))
				c := w.App().PlanOnce(config)
				argument, _, _ := strings.Cut(name, " ")
				if argument == "path" && name != "path" || argument == "host" {
					argument = "health"
				}
				harmless := argument == "image" || argument == "config" // any text is allowed
				said, failed := Texts(c.Diagnostics), HasError(c.Diagnostics)
				named := strings.Contains(said, argument) || strings.Contains(strings.ToLower(said), strings.TrimSuffix(strings.ReplaceAll(argument, "_", " "), "s"))
				switch {
				case harmless && !failed:
				case !failed && !strings.Contains(said, "Missing on the server"):
					t.Errorf("the plan accepts %q: %s", text, said)
				case !named:
					t.Errorf("%q is refused, but the error does not name the argument: %s", text, said)
				}
			}
			for _, r := range w.Incus.Requests() {
				if r.Mutating() || r.Query.Get("project") != "default" && r.Query.Get("project") != "" {
					t.Errorf("%s %s %v", r.Method, r.Path, r.Query)
				}
			}
		})
	}
}

func TestHostileImportIDs(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.App().MustApply(Web())
	for _, text := range hostile {
		for _, id := range []string{text, "default/" + text, text + "/web"} {
			for _, r := range []*TestResource{w.App(), w.Machine()} {
				w.Incus.ResetRequests()
				if diagnostics := r.ImportBy(id, nil); !HasError(diagnostics) {
					t.Errorf("the id %q imports a %s: %s", id, r.Kind, r.State)
				}
				for _, request := range w.Incus.Requests() {
					if request.Mutating() || request.Query.Has("status") {
						t.Errorf("import of %q: %s %s %v", id, request.Method, request.Path, request.Query)
					}
				}
			}
		}
	}
}
