package rollout_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

func TestErrorNamesOpenPortsIfHealthCheckUsesAnother(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: 8080}}
		s.Server.OnRead = listensOn80And3000
		s.Unhealthy("web-g0")
		s.Fails(s.Create()).As(rollout.ErrGate, "web-g0 accepts connections on port 80, 3000, but not on port 8080.")
	})
}

func TestWarningIfEndpointForwardsToClosedPort(t *testing.T) {
	for target, closed := range map[int]bool{3000: false, 3001: true} {
		bubble(t, 1, func(t *testing.T, s *sim) {
			s.Server.OnRead = listensOn80And3000
			s.Desired.Endpoint.Ports[0].Target = target
			if got := fmt.Sprint(s.Must(s.Create()).Warnings); strings.Contains(got, "on port 80, 3000, but not on port") != closed {
				t.Errorf("target %d: the warnings are %s", target, got)
			}
		})
	}
}

func listensOn80And3000(_, path string) []byte {
	if path != "/proc/1/net/tcp" {
		return nil
	}
	const rest = " 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 1\n"
	return []byte("  sl  local_address rem_address   st\n 0: 00000000:0BB8" + rest + " 1: 0100007F:1F90" + rest + " 2: 00000000:0050" + rest)
}
