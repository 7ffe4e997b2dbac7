package network

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhichBridgeIsDeleted(t *testing.T) {
	of := func(stack, status string) []incus.Instance {
		return []incus.Instance{{Status: status, Config: map[string]string{app.KeyStack: stack}}}
	}
	other := Layout{{App: "shop-web"}}
	for _, c := range []struct {
		what   string
		users  []incus.Instance
		layout Layout
		final  bool
		want   surplusAction
	}{
		{"an empty one", nil, other, true, deleteBridge},
		{"during an update", nil, other, false, keepUnchanged},
		{"one on which a service runs", of("shop", incus.StatusRunning), other, true, keepUnchanged},
		{"one with a stopped service", of("shop", incus.StatusStopped), other, true, keepForOthers},
		{"one with another instance", of("", incus.StatusRunning), other, true, keepForOthers},
		{"that one in a destroy", of("", incus.StatusRunning), nil, true, deleteBridge},
	} {
		if got := (Network{Owner: "shop"}).surplusActionFor(c.users, c.layout, c.final); got != c.want {
			t.Errorf("%s: got %d, want %d", c.what, got, c.want)
		}
	}
}

func TestWhichACLIsDeleted(t *testing.T) {
	v := stackView{stackBridges: stackBridges{Network: Network{Project: "default", Owner: "shop"}}, bridgesToDelete: []string{"hl-2"}}
	v.existingBridges = []bridgeState{bridge(1, "shop", "web", Access{}), bridge(2, "shop", "db", Access{})}
	for _, c := range []struct {
		what, name, stack string
		deleted           bool
	}{
		{"that of a bridge that stays", "hl-1", "shop", false},
		{"that of a deleted bridge", "hl-2", "shop", true},
		{"one without a bridge", "hl-3", "shop", true},
		{"that of another stack which is being created", "hl-3", "door", false},
	} {
		acl := incus.NetworkACL{Name: c.name, Config: map[string]string{app.KeyProject: "default", app.KeyStack: c.stack}}
		if got := v.isOrphanedACL(acl); got != c.deleted {
			t.Errorf("%s: it is deleted: %t", c.what, got)
		}
	}
}
