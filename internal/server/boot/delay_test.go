package boot

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestWhichUpstreamsGetADelay(t *testing.T) {
	set := func(key, value string) func(*appNode) {
		return func(a *appNode) { a.instances[0].Config[key] = value }
	}
	for _, c := range []struct {
		what string
		last func(*appNode) // changes the last of four upstreams
		want string
	}{
		{"the last two", func(*appNode) {}, "0 0 10 10"},
		{"a slow one", set(app.KeyStartup, "20"), "0 0 10 40"},
		{"one that nothing waits for", func(a *appNode) { a.needsStartDelay = false }, "0 10 10 0"},
		{"a stopped one", func(a *appNode) { a.instances[0].Status = incus.StatusStopped }, "0 10 10 10"},
		{"one that is stopped for its update", func(a *appNode) { a.instances[0].Status, a.isInRollout = incus.StatusStopped, true }, "0 0 10 10"},
		{"one that doesn't boot", set(inventory.BootKey, "false"), "0 10 10 10"},
		{"one that always boots", set(inventory.BootKey, "true"), "0 0 10 10"},
		{"one with the user's delay", set(inventory.StartDelayKey, "1"), "0 10 10 10"},
		{"one that starts in another turn", func(a *appNode) { a.startPriority = -1 }, "0 10 10 10"},
		{"one on another node", func(a *appNode) { a.instances[0].Location = "m2" }, "0 10 10 10"},
		{"a slow one that starts first", func(a *appNode) { a.instances[0].Name, a.instances[0].Config[app.KeyStartup] = "a", "20" }, "0 10 10 40"},
	} {
		g := graph{}
		for n := range 4 {
			config := map[string]string{}
			raw := &incus.Instance{Name: fmt.Sprint("db", n), Status: incus.StatusRunning, Config: config, ExpandedConfig: config}
			g[raw.Name] = &appNode{instances: []*incus.Instance{raw}, needsStartDelay: true}
		}
		c.last(g["db3"])
		g.assignDelays()

		var got []string
		for n := range 4 {
			a := g[fmt.Sprint("db", n)]
			got = append(got, fmt.Sprint(a.delays[a.instances[0].Name]))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %s", c.what, got)
		}
	}
}
