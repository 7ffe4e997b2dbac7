package incus_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhichBuildsAreKnownToTrustImages(t *testing.T) {
	for _, c := range []struct {
		version, system, extension string
		trusts, isDebian           bool
	}{
		{"7.0.2", "Debian 13", incus.RecommendedExtension, true, false},
		{"7.0.2", "Debian 12", incus.RecommendedExtension, false, false},
		{"7.0.2", "Ubuntu 24.04", incus.RecommendedExtension, false, false},
		{"7.0.1", "Ubuntu 24.04", "instance_oci", true, false},
		{"7.0.2", "Debian 13", "network_allocations_project", false, true},
		{"7.0.3", "Debian 13", incus.RecommendedExtension, false, false},
		{"6.23", "Debian 13", "instance_oci", true, false},
		{"7.6", "Debian 13", "network_allocations_project", false, false},
	} {
		s := incus.Server{APIExtensions: []string{c.extension}, Environment: incus.Environment{ServerVersion: c.version}}
		s.Environment.OSName, s.Environment.OSVersion, _ = strings.Cut(c.system, " ")
		if s.TrustsImages() != c.trusts || s.IsDebianBuild() != c.isDebian {
			t.Errorf("%s on %s with %s: trusts images: %t; is Debian's: %t", c.version, c.system, c.extension, s.TrustsImages(), s.IsDebianBuild())
		}
	}
}
