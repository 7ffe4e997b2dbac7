package probe

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestTCPInsideTellsIPVersionsApart(t *testing.T) {
	const any4, any6 = "00000000", "00000000000000000000000000000000"
	for _, c := range []struct {
		socket, address, said string
		open                  bool
	}{
		{any4, "10.0.0.5", "", true},
		{any4, "fd42::5", "", false},
		{any6, "fd42::5", "Connection refused", true},
		{any6, "10.0.0.5", "", true},
		{any6, "10.0.0.5", "bash: connect: Connection refused", false},
	} {
		server := &fakeServer{
			tables: "0: " + c.socket + ":1F90 " + c.socket + ":0000 0A\n",
			exec:   func(incus.ExecPost) (incus.ExecResult, error) { return incus.ExecResult{Stderr: []byte(c.said)}, nil },
		}
		p := &Prober{Direct: unreachable, Server: server}
		err := p.TCP(t.Context(), renderer.Target{Instance: "web", Addresses: []string{c.address}}, renderer.TCPProbe{Port: 8080})
		if (err == nil) != c.open {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
