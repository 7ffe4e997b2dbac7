//go:build lab

package labtest_test

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// TestTortureOfficialKilledPortSwitchConverges kills a blue-green update between the promotion and the stop of the old instance. No request
// may fail.
func TestTortureOfficialKilledPortSwitchConverges(t *testing.T) {
	points := slices.Concat(inSteps(0, plan.Promote), during("^open ports of", "^close ports of"), inSteps(0, plan.StopOld))
	killTable{strategy: "ports", points: points, sample: 4, open: func(t *testing.T) *testApp {
		l := lab.Attach(t)
		p := newTestApp(t, newBench(t, l, 1), l.Socket(), 1)
		const port = 18501
		p.desired.Endpoint, p.desired.App.Ports = nil, []app.Published{{Protocol: "tcp", Listen: port, Target: 8080, Count: 1}}
		p.listen, p.loaded = fmt.Sprint(lab.NewNeighbour(t).Server, ":", port), true
		p.checkKilled, p.checkConverged = p.checkPort, p.checkPort
		p.make(t)
		waitFor(t, "the port to open", func() bool { return len(p.checkPort(t)) == 0 })
		return p
	}}.run(t)
}

// checkPort returns a fault unless the published port routes to a promoted instance.
func (p *testApp) checkPort(t *testing.T) []string {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	response, err := client.Get("http://" + p.listen + "/")
	if err != nil {
		return []string{err.Error()}
	}
	defer response.Body.Close()
	version, _ := io.ReadAll(response.Body)
	now, err := p.Observe(t.Context(), "web", inventory.App{})
	must(t, err)
	for _, i := range now.Instances() {
		if i.Promoted() && i.Tags.Version == strings.TrimSpace(string(version)) {
			return nil
		}
	}
	return []string{fmt.Sprintf("the port routes to version %s, and the App has %s", version, state(now))}
}
