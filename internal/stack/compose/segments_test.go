package compose

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

func TestServiceWithoutItsNetworksStaysOffASharedOne(t *testing.T) {
	in := input(t, files{"compose.yaml": `networks: {edge: {name: edge}, back: }
services: {web: {image: nginx, networks: [edge, back]}, video: {image: nginx, network_mode: host}}`})
	in.Overrides = map[string]Override{"video": {Ignore: []string{"network_mode"}}}
	video, _ := load(t, in).Service("video")
	equal(t, "networks", slices.Collect(maps.Keys(video.Segment.Networks)), []string{"shop_back"})
}

func TestOnlyServiceAsksItsBridgeOnASharedNetwork(t *testing.T) {
	in := input(t, files{"compose.yaml": "{services: {proxy: {image: nginx, dns: [192.0.2.53]}}, networks: {default: {name: edge}}}"})
	p := load(t, in)
	equal(t, "name server", p.Services[0].App.Config["oci.dns.nameservers"], "")
	equal(t, "name server behind the launcher", p.Services[0].App.Container.Options.Resolver.Servers, []string{"192.0.2.53"})
}

func TestThePlanConnectsAServiceInHostModeAndItsProxy(t *testing.T) {
	const routed = "network_mode: host, labels: [traefik.http.services.a.loadbalancer.server.port=8123]"
	for services, want := range (files{
		"web: {image: a, " + routed + "}":                         `contents = ["services: {web: {ports: ['8123:8123']}}"]`,
		"web: {image: a, " + routed + ", ports: [8123:8123]}":     "",
		"web: {image: a, " + routed + "}, door: {image: traefik}": "",
		"web: {image: a, network_mode: host}":                     "",
		"web: {image: 'traefik:v3', network_mode: host}":          "networks: [default, wiki_default]",
		"web: {image: a, labels: [traefik.enable=true]}":          "",
	}) {
		in := input(t, files{"compose.yaml": "services: {" + services + "}"})
		in.HostNetwork.Parent = "eth0"
		project, err := Load(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}

		got := ""
		for _, note := range project.Notes {
			if note.Title == noRouteTitle {
				got += note.Text
			}
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q", services, got)
		}
	}
}
