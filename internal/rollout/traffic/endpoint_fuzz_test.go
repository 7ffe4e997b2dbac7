package traffic

import (
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func FuzzForward(f *testing.F) {
	f.Add("203.0.113.7", "80", "8080", "10.0.0.5", "443", "", "10.0.0.5")
	f.Add("2001:db8::7", "80-90", "80,81", "10.0.0.5", "-1", "99999", "10.0.0.6")
	f.Add("::ffff:203.0.113.7", "", "0", "", "x", "+80", "")
	f.Fuzz(func(t *testing.T, listen, port, target, to, port2, target2, to2 string) {
		const web = inventory.Owner("default/web")
		raw := incus.NetworkForward{ListenAddress: listen, Config: map[string]string{app.KeyApp: "web", app.KeyProject: "default"}}
		raw.Ports = []incus.NetworkForwardPort{
			{Protocol: "tcp", ListenPort: port, TargetPort: target, TargetAddress: to}, {Protocol: "udp", ListenPort: port2, TargetPort: target2, TargetAddress: to2},
		}
		read := inventory.OfForward("br0", raw).Forward(web)
		if len(read.Ports) != 2 || to != to2 && read.Target != "" || to == to2 && read.Target != to {
			t.Errorf("%+v was read as %+v", raw, read)
		}
		written := inventory.Listener{}.PatchWithRules(web, rulesFor(read.Ports, read.Target)).AsForward()
		if again := inventory.OfForward("br0", written).Forward(web); !slices.Equal(again.Ports, read.Ports) || again.Target != read.Target {
			t.Errorf("%+v was read as %+v, written as %+v and read as %+v", raw, read, written, again)
		}
		if once := app.CanonicalAddress(listen); app.CanonicalAddress(once) != once {
			t.Errorf("CanonicalAddress changes %q to %q, and that to %q", listen, once, app.CanonicalAddress(once))
		}
	})
}
