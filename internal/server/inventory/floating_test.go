package inventory

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestSharedAddressIsNotAnInstancesOwn(t *testing.T) {
	raw := &incus.Instance{Name: "lb-g0", State: &incus.InstanceState{Network: map[string]incus.InstanceStateNetwork{"eth0": {Addresses: []incus.InstanceStateAddress{
		{Family: "inet", Address: "10.0.0.9", Scope: "global"}, {Family: "inet", Address: "10.0.0.5", Scope: "global"},
		{Family: "inet6", Address: "fd00::9", Scope: "global"}, {Family: "inet6", Address: "fd00::5", Scope: "global"},
	}}}}}
	for floating, want := range map[string]string{
		"":               "10.0.0.9 fd00::9",
		"10.0.0.9/24 7":  "10.0.0.5 fd00::9",
		"FD00:0::9/64 7": "10.0.0.9 fd00::5", // not in canonical form
	} {
		raw.Config = map[string]string{app.KeyFloating: floating}
		if got := strings.Join(newInstance(raw, app.Tags{}, &incus.Server{}).Addresses(), " "); got != want {
			t.Errorf("with shared address %q, the instance's own addresses are %s, want %s", floating, got, want)
		}
	}
}
