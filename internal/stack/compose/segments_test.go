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
	equal(t, notes(p), strings.Contains(notes(p), "dns of proxy"), true)
	in.AsBefore = true
	equal(t, "name server as before", load(t, in).Services[0].App.Config["oci.dns.nameservers"], "192.0.2.53")
}
