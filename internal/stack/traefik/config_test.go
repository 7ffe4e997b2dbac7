package traefik

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

// labelled returns an enabled service. A label without a value is withheld.
func labelled(name string, labels ...string) Service {
	s := Service{Stack: "shop", Name: name, Host: "shop-" + name, Port: 80, Labels: map[string]*string{"traefik.enable": new("true")}}
	for _, label := range labels {
		key, value, shown := strings.Cut(label, "=")
		s.Labels[key] = nil
		if shown {
			s.Labels[key] = &value
		}
	}
	return s
}

func compact(t *testing.T, services ...Service) string {
	t.Helper()
	text, err := Config(services, false)
	var value any
	if err := errors.Join(err, json.Unmarshal([]byte(text), &value)); err != nil || strings.Contains(text, "{{") {
		t.Fatalf("%v in:\n%s", err, text)
	}
	short, _ := json.Marshal(value)
	return strings.ReplaceAll(string(short), `"`, "")
}

func TestLabelsBecomeTheOptionsOfAFile(t *testing.T) {
	for label, want := range map[string]string{
		"other=1": "{http:{routers:{web-shop:{rule:Host(`web-shop`),service:web-shop}}," +
			"services:{web-shop:{loadBalancer:{servers:[{url:http://shop-web:80}]}}}}}",

		"traefik.http.routers.a.TLS=true":                                       "tls:{}",
		"traefik.http.routers.a.tls=false traefik.http.routers.A.tls.options=x": "tls:false",
		"traefik.http.routers.a.tls.domains[0].main=a":                          "tls:{domains:[{main:a}]}",
		"traefik.http.routers.a.middlewares=a@docker,b@file":                    "middlewares:a@file,b@file",
		"traefik.http.middlewares.a.headers.customrequestheaders.X-A={{{a}}":    "customRequestHeaders:{X-A:{{{a}}}",
		"traefik.http.middlewares.a.plugin.geo.allow[0].code=DE":                "plugin:{geo:{allow:[{code:DE}]}}",
		"traefik.http.services.a.loadbalancer.server.scheme=https":              "servers:[{url:https://shop-web:80}]",
		"traefik.http.services.a.loadbalancer.server.url=http://nas":            "servers:[{url:http://nas}]",
		"traefik.udp.routers.a.entrypoints=dns":                                 "{udp:{routers:{a:{entryPoints:dns,service:web-shop}}",
		"traefik.tcp.services.a.loadbalancer.server.port=22":                    "{tcp:{services:{a:{loadBalancer:{servers:[{address:shop-web:22}]}}}}}",
		"traefik.enable=false traefik.nonsense":                                 "{}",
	} {
		if got := compact(t, labelled("web", strings.Fields(label)...)); !strings.Contains(got, want) || (want == "{}" && got != want) {
			t.Errorf("%s gives %s, want %s", label, got, want)
		}
	}
}

func TestServicesWithOneNameShareTheLoad(t *testing.T) {
	labels := []string{"traefik.http.services.a.loadbalancer.server.port=81", "traefik.http.routers.a.rule=Path(`/`)"}
	got := compact(t, labelled("one", labels...), labelled("two", labels...))
	if !strings.Contains(got, "[{url:http://shop-one:81},{url:http://shop-two:81}]") {
		t.Error(got)
	}
}

func TestALabelThatCannotBeTranslatedLeavesNoRoute(t *testing.T) {
	other := labelled("other", "traefik.http.middlewares.login.basicauth.users=a:b")
	for label, want := range map[string]string{
		"traefik.http.routers.a.middleware=login":             `routers.a.middleware is not one of Traefik 3.7, which has no "middleware"`,
		"traefik.http.routers.a.middlewares[0]=login":         `has no "[0]"`,
		"traefik.frontend.auth.basic=a:b":                     `has no "frontend"`,
		"traefik.http.routers..middlewares=login":             `has no ""`,
		"traefik.http.middlewares.a.basicauth=true":           "needs the name of an option",
		"traefik.http.routers.a.priority=high":                "must be a number",
		"traefik.http.routers.a.middlewares":                  "traefik.http.routers.a.middlewares has a value from secrets_wo",
		"${AUTH}":                                             "${AUTH} has a value from secrets_wo",
		"traefik.enable":                                      "traefik.enable has a value from secrets_wo",
		"label_file":                                          "label_file is not read",
		"traefik.http.middlewares.login.basicauth.users=c:d":  `differs from that of service "other"`,
		"traefik.http.routers.a.middlewares=first,login@file": "traefik.http.middlewares.login has the same name",
		"traefik.tcp.routers.a.tls=true":                      "traefik.tcp.routers.a.rule is missing",

		"traefik.http.routers.a.tls=true traefik.http.services.a.middlewares=a traefik.http.services.b.middlewares=a": "Set it to one of a, b",
	} {
		text, err := Config([]Service{other, labelled("web", strings.Fields(label)...)}, false)
		if text != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s gives %v and %s, want %s", label, err, text, want)
		}
	}
}

func TestOnlyAMissingPortWaitsForTheImage(t *testing.T) {
	s := labelled("web")
	for port, want := range map[int]string{UnknownPort: ErrUnknownPort.Error(), 0: "exposes no port"} {
		s.Port = port
		if _, err := Config([]Service{s}, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("port %d: %v", port, err)
		}
	}
	s = labelled("web", "traefik.http.services.a.loadbalancer.server.port=81")
	s.Port = UnknownPort
	compact(t, s)
}

func TestExposedByDefaultNeedsALabelOfTraefik(t *testing.T) {
	routed, plain := labelled("web", "traefik.http.routers.a.tls=true"), labelled("db", "other=1")
	delete(routed.Labels, "traefik.enable")
	delete(plain.Labels, "traefik.enable")
	text, err := Config([]Service{routed, plain}, true)
	if err != nil || !strings.Contains(text, "shop-web") || strings.Contains(text, "shop-db") || compact(t, routed) != "{}" {
		t.Errorf("%v: %s", err, text)
	}
}
