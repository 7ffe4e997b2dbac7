package incus_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhichBuildsAreKnownToTrustImages(t *testing.T) {
	for _, c := range []struct {
		version, extension string
		trusts, isDebian   bool
	}{
		{"7.0.2", incus.RecommendedExtension, true, false},
		{"7.0.2", "network_allocations_project", false, true},
		{"7.0.3", incus.RecommendedExtension, false, false},
		{"6.23", "instance_oci", true, false},
		{"7.6", "network_allocations_project", false, false},
	} {
		s := incus.Server{APIExtensions: []string{c.extension}, Environment: incus.Environment{ServerVersion: c.version}}
		if s.TrustsImages() != c.trusts || s.IsDebianBuild() != c.isDebian {
			t.Errorf("%s with %s: trusts images: %t; is Debian's: %t", c.version, c.extension, s.TrustsImages(), s.IsDebianBuild())
		}
	}
}
