package preflight

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func publishedPorts(t *testing.T, texts string) (all []app.Published) {
	t.Helper()
	for text := range strings.SplitSeq(texts, ",") {
		p, err := app.ParsePublished(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

func TestAtWhichPortsClientsWait(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"8000:80", "8000:81", "[172.16.0.2:80 0.0.0.0:8000 [::]:8000]"},
		{"127.0.0.1:8000-8001:80-81", "127.0.0.1:8000-8001:80-81", "[172.16.0.2:80 127.0.0.1:8000 172.16.0.2:81 127.0.0.1:8001]"},
		{"8000:80", "9000:80", "[]"},
		{"8000:80/udp", "8000:80/udp", "[]"},
		{"8000-8100:8000-8100", "8000-8100:8000-8100", "[]"},
	} {
		var want plan.DesiredState
		want.App.Ports = publishedPorts(t, c.after)
		old := &inventory.Instance{IPv4: "172.16.0.2", Config: map[string]string{app.KeyPorts: c.before}}
		if got := fmt.Sprint(WaitingPorts(want, old)); got != c.want {
			t.Errorf("from %s to %s: got %s", c.before, c.after, got)
		}
	}
}
