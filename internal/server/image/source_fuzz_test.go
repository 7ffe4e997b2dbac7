package image

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func FuzzImageSource(f *testing.F) {
	for _, image := range []string{"web/1.0.0", "images:debian/13", "docker:nginx:1.27@sha256:" + strings.Repeat("ab", 32), "far:x", strings.Repeat("ab", 32), "images:" + strings.Repeat("ab", 32), "images:"} {
		f.Add(image)
	}
	remotes := map[string]plan.ImageRemote{"images": {Server: "https://images.example.net", Protocol: "simplestreams"}, "docker": {Server: "https://docker.io", Protocol: "oci"}}
	f.Fuzz(func(t *testing.T, image string) {
		ref, remote, err := plan.ResolveImage(image, remotes)
		if err != nil {
			return
		}
		if got := sourceFor(ref, remote); (got.Alias == "") == (got.Fingerprint == "") || (got.Server == "") != (ref.Remote == "") {
			t.Errorf("image %q has the invalid source %+v", image, got)
		}
	})
}
