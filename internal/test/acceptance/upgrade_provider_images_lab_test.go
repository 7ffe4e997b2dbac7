//go:build lab

package acceptance_test

import (
	"encoding/json"
	"net/http/httptest"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// readImages returns what the registries have of the container images that the configurations use.
func (u *upgrade) readImages() (all []recording.Image) {
	u.t.Helper()
	add := func(server, from, repository string, tags ...string) {
		for _, tag := range tags {
			manifest, err := call(from+"/v2/"+repository+"/manifests/"+tag, "")
			u.must(err)
			var parts struct{ Config struct{ Digest string } }
			u.must(json.Unmarshal([]byte(manifest), &parts))
			file, err := call(from+"/v2/"+repository+"/blobs/"+parts.Config.Digest, "")
			u.must(err)
			all = append(all, recording.Image{Server: "https://" + server, Name: repository + ":" + tag, Manifest: []byte(manifest), File: []byte(file)})
		}
	}
	add("docker.io", "https://index.docker.io", "example/service", "1", "2", "3") // tools/incus7 resolves that name to the lab's registry
	if len(u.readCertificates()) > 0 {
		add("docker.io", "https://index.docker.io", "restic/restic", "0.18.1")
	}
	for _, tag := range u.registries {
		plain := httptest.NewServer(tag.now.Load()) // Go reads the trusted certificates only once, and an earlier test may have done so
		add(tag.address, plain.URL, "vaultwarden/server", "1.34.3", "1.35.0", "latest")
		plain.Close()
	}
	return all
}

// readNetworks returns the project's homelabops_networks, and the bridges and the hubs of its stacks.
func (u *upgrade) readNetworks() (all []recording.Network) {
	u.t.Helper()
	var networks []incus.Network
	u.query("/1.0/networks", &networks)
	for _, n := range slices.DeleteFunc(networks, func(n incus.Network) bool { return n.Config[app.KeyProject] != u.project }) {
		one := recording.Network{Name: n.Name, Config: withoutVolatile(n.Config)}
		if n.Config[app.KeyNetwork] == "" { // a homelabops_network has no firewall
			u.query("/1.0/network-acls/"+n.Name, &one.ACL)
		}
		all = append(all, one)
	}
	return all
}
