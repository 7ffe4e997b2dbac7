package inventory

import (
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// FloatingTag encodes an App's floating IP address and VRRP router ID as a tag value, such as "10.0.0.5/24 51".
func FloatingTag(f renderer.Floating) string { return fmt.Sprintf("%s %d", f.Address, f.Router) }

// FloatingOf returns the floating IP address and VRRP router ID from an instance's tags, or empty strings if there are none.
func FloatingOf(config map[string]string) (address, router string) {
	prefix, router, _ := strings.Cut(config[app.KeyFloating], " ")
	address, _, _ = strings.Cut(prefix, "/")
	return app.CanonicalAddress(address), router
}
