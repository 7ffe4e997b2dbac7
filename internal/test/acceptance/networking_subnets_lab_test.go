//go:build lab

package acceptance_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Two applies may choose one subnet at the same time. The provider relies on Incus to refuse the second bridge, and to leave the first alone.
func TestOfficialBridgeHasItsSubnetAlone(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", `services: {web: {image: "example/service:1", restart: always}}`)
	run.apply(s.provider() + stack("shop"))
	bridge := strings.TrimSpace(s.incus("config", "device", "get", "shop-web", "eth0", "parent"))
	gateway := strings.TrimSpace(s.onServer("network", "get", bridge, "ipv4.address"))
	if !app.BridgeRange.Overlaps(netip.MustParsePrefix(gateway)) {
		t.Errorf("the bridge has %s", gateway)
	}

	if out, err := s.Incus(t.Context(), "network", "create", "second-bridge", "ipv4.address="+gateway, "ipv6.address=none"); err == nil {
		t.Errorf("a second bridge has got %s: %s", gateway, out)
		s.onServer("network", "delete", "second-bridge")
	} else {
		says(t, err.Error(), "Address already in use")
	}
	s.prints("shop-web", "nslookup -type=a web "+strings.TrimSuffix(gateway, "/24")+" | grep -c "+s.addressOf("shop-web")+"$", "1")
	run.destroy()
}
