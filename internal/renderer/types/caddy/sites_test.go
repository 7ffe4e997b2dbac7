package caddy

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

type fields = map[string]any

func withUpstreams(a *renderer.App) {
	a.Upstreams = map[string]renderer.Upstream{
		"docs": {App: "docs", Replicas: []renderer.UpstreamReplica{{Address: "192.0.2.1"}, {Address: "2001:db8::2"}}},
		"down": {App: "down"},
	}
}

func TestSitesFollowTheConfiguration(t *testing.T) {
	a := site(t, ":81")
	withUpstreams(&a)
	before := renderertest.Desired(t, Renderer{}, a)
	var problems []renderer.Problem
	a.Params, problems = renderer.CheckParams(Renderer{}.Type().Params, fields{"config": "{\n\tlocal_certs\n}", "sites": fields{
		"import":    fields{"upstream": "down", "port": "80", "config": "encode gzip\n"},
		"docs.test": fields{"upstream": "docs", "port": 8000},
		"off.test":  nil,
	}})
	stored, err := renderer.ParseBinding(Renderer{}.Type(), renderer.BindingOf(a))
	if err != nil || problems != nil {
		t.Fatal(err, problems)
	}
	want := "{\n\tlocal_certs\n}\n\n" +
		"https://docs.test {\n\tvars site_upstream {file./etc/caddy/upstream-docs-8000} # 192.0.2.1:8000\n" +
		"\tvars site_upstream_1 {file./etc/caddy/upstream-docs-8000_1} # [2001:db8::2]:8000\n" +
		"\treverse_proxy {vars.site_upstream} {vars.site_upstream_1}" + proxyOptions + unavailablePage + "}\n\n" +
		"https://import {\n\tencode gzip\n\tvars site_upstream {file./etc/caddy/upstream-down-80} # 127.0.0.1:1\n" +
		"\treverse_proxy {vars.site_upstream}" + proxyOptions + unavailablePage + "}\n"
	for _, from := range []renderer.App{a, stored.WithReplicas(a.Upstreams)} {
		if got := renderertest.Desired(t, Renderer{}, from).InPlace.Files[0].Content; got != want {
			t.Errorf("got:\n%s\nwant:\n%s", got, want)
		}
	}
	if renderertest.Desired(t, Renderer{}, a).ColdHash("", "") != before.ColdHash("", "") {
		t.Error("adding sites replaces the instances")
	}
}

func TestASiteThatHoldsRequestsReadsItsAddressAtEachTry(t *testing.T) {
	a := site(t, ":81")
	withUpstreams(&a)
	a.Params["sites"] = fields{"a.test": fields{"upstream": "down", "port": int64(80), "hold": "90s"}}
	got := renderertest.Desired(t, Renderer{}, a).InPlace.Files[0].Content
	if want := "\t# 127.0.0.1:1\n\treverse_proxy tcp/{file./etc/caddy/upstream-down-80} {\n\t\tlb_try_duration 1m30s\n"; !strings.Contains(got, want) {
		t.Errorf("got:\n%s\nwant it to have:\n%s", got, want)
	}
}

func TestAddressIsWrittenBeforeAReloadThatIsNotForced(t *testing.T) {
	a := site(t, ":81")
	m := renderertest.NewMachine(t)
	docs := fields{"upstream": "docs", "port": int64(80)}
	withUpstreams(&a)
	a.Params["sites"] = fields{"a.test": docs, "b.test": docs}
	var seen string
	m.Programs["caddy"] = func(arguments []string) incus.ExecResult {
		seen = m.Read(t, "/etc/caddy/upstream-docs-80") + " " + arguments[len(arguments)-1]
		return incus.ExecResult{}
	}
	if err := (Renderer{}).Reload(t.Context(), m, a, "door", renderertest.Desired(t, Renderer{}, a)); err != nil || seen != "192.0.2.1:80 caddyfile" {
		t.Errorf("the address and the last argument are %q (%v)", seen, err)
	}
}

func TestInvalidSitesAreReported(t *testing.T) {
	refused := func(sites any, words string) {
		t.Helper()
		problems := renderertest.Problems(Renderer{}, fields{"sites": sites}, withUpstreams)
		if len(problems) != 1 || !strings.Contains(problems[0].Error(), words) {
			t.Errorf("%v: got %v, want %q", sites, problems, words)
		}
	}
	for _, name := range []string{
		"", "a b", "a,b", "a\n", "a {", "a#", "{$HOME}", "(a)", `"a"`, "A.test", "ä.test", "a..test", "-a.test", "a.*.test", "a.test:80", "a.test/b",
		"http://a.test", strings.Repeat("a", 64), strings.Repeat("a.", 127) + "a",
	} {
		refused(fields{name: fields{"upstream": "docs", "port": 80}}, "is not a domain")
	}
	refused(fields{"a.test": fields{"upstream": "docs", "port": 80, "hold": "1m }"}}, "must be a duration")
	refused(fields{}, `unless "sites" has an entry`)
	refused([]any{}, "must be a map of objects")
	refused(fields{"a.test": "docs"}, `"a.test" must be an object`)
	refused(fields{"a.test": fields{"upstream": "docs"}}, `params.sites["a.test"].port: Missing parameter`)
	refused(fields{"a.test": fields{"upstream": "docs:80}\n", "port": 80}}, `only the keys ["docs" "down"]`)
	refused(fields{"a.test": fields{"upstream": "docs", "port": 80, "config": "forward_auth {upstreams.login:80}"}}, `no key "login"`)
}

func TestUnknownSitesAreAccepted(t *testing.T) {
	later := renderer.Unknown{}
	for _, sites := range []any{later, fields{"a.test": later}, fields{"a.test": fields{"upstream": later, "port": later}}} {
		params, problems := renderer.CheckParams(Renderer{}.Type().Params, fields{"sites": sites})
		if err := (Renderer{}).Validate(renderer.App{AppSpec: renderer.AppSpec{Params: params}, Unknown: []string{"params"}}); err != nil || problems != nil {
			t.Errorf("%v: %v, %v", sites, err, problems)
		}
	}
}
