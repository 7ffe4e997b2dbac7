package postgres

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// answersSlotsQuery makes psql print a text.
func (f *fakeCluster) answersSlotsQuery(text string) {
	f.asks = func(string, []string) (incus.ExecResult, bool) { return incus.ExecResult{Stdout: []byte(text)}, true }
}

// machineWithoutInput hides the SQL from the fake, which would mistake any input to Python for a request to Patroni.
type machineWithoutInput struct{ *fakeCluster }

func (m machineWithoutInput) Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	post.Stdin = strings.NewReader("")
	return m.fakeCluster.Exec(ctx, instance, post)
}

func (f *fakeCluster) inspect(a renderer.App) renderer.Inspection {
	c := f.cluster(a, "")
	c.Machine = machineWithoutInput{f}
	for n := range c.Peers {
		c.Peers[n].Running = true // also if its Patroni is down
	}
	return f.renderer().Inspect(f.t.Context(), c)
}

func TestOnlyAStandbyThatCannotRecoverIsBroken(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		change     func(f *fakeCluster, s *server)
		want       renderer.Condition
		expendable bool
	}{
		"streams":                {func(*fakeCluster, *server) {}, renderer.Healthy, true},
		"is slow":                {func(_ *fakeCluster, s *server) { s.replayed = 1 }, renderer.Healthy, true},
		"is being cloned":        {func(_ *fakeCluster, s *server) { s.state = "creating replica" }, renderer.CatchingUp, false},
		"follows a failover":     {func(_ *fakeCluster, s *server) { s.timeline = 0 }, renderer.CatchingUp, false},
		"lacks WAL":              {func(_ *fakeCluster, s *server) { s.cutOff, s.replayed = true, 1 }, renderer.Broken, true},
		"is ahead":               {func(_ *fakeCluster, s *server) { s.cutOff, s.replayed = true, 2000 }, renderer.Broken, false},
		"has another timeline":   {func(_ *fakeCluster, s *server) { s.cutOff, s.timeline = true, 7 }, renderer.Broken, false},
		"still takes writes":     {func(_ *fakeCluster, s *server) { s.cutOff, s.writes = true, true }, renderer.Broken, false},
		"doesn't start":          {func(_ *fakeCluster, s *server) { s.state = "start failed" }, renderer.Broken, false},
		"has no Patroni":         {func(_ *fakeCluster, s *server) { s.down, s.state = true, "" }, renderer.Broken, false},
		"doesn't reach etcd":     {func(_ *fakeCluster, s *server) { s.state = "" }, renderer.Failing, false},
		"is in a paused cluster": {func(f *fakeCluster, s *server) { s.cutOff, f.extra["pause"] = true, true }, renderer.Failing, true},
	} {
		f := newCluster(t, 4, "a", "b", "c")
		f.answersSlotsQuery("100\n")
		row.change(f, f.server("c"))

		found := f.inspect(newApp(t, nil))
		if got := found.Members["c"]; found.Outage != nil || got.Condition != row.want || got.Expendable != row.expendable {
			t.Errorf("a standby that %s: got %+v (%v), want the condition %d and expendable = %t", name, got, found.Outage, row.want, row.expendable)
		}
		if roles := found.Members["a"].Role + ", " + found.Members["b"].Role; roles != "primary, sync standby" {
			t.Errorf("a standby that %s: the other roles are %s", name, roles)
		}
	}
}

func TestClusterWithoutAPrimaryHasNoBrokenMember(t *testing.T) {
	t.Parallel()
	f := newCluster(t, 4, "a", "b", "c")
	f.leader = ""
	if found := f.inspect(newApp(t, nil)); !strings.Contains(fmt.Sprint(found.Outage), "no server is a working primary") || len(found.Members) > 0 {
		t.Errorf("got %+v", found)
	}
}

func TestSlotsAreWatched(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		output, limit   string
		risks, warnings int
	}{
		{output: "100\nb 0\nc 52428800\n"},
		{output: "100\nb 0\nc 52428801\n", risks: 1},
		{output: "-1\nb 0\n", warnings: 1},
		{output: "-1\nb 3000000000\n", limit: "-1", risks: 1},
		{output: "psql: error"},
	} {
		settings := map[string]any{}
		if row.limit != "" {
			settings[slotLimitSetting] = row.limit
		}
		f := newCluster(t, 4, "a", "b", "c")
		f.answersSlotsQuery(row.output)

		if found := f.inspect(newApp(t, map[string]any{"postgresql": settings})); len(found.Risks) != row.risks || len(found.Warnings) != row.warnings {
			t.Errorf("%q: got %v and %v", row.output, found.Risks, found.Warnings)
		}
	}
}

func TestSlotLimitFollowsTheVolumeAndKeepsAnOperatorsValue(t *testing.T) {
	t.Parallel()
	for _, row := range []struct{ size, before, want string }{{"20GiB", "", "5120MB"}, {"", "", "4096MB"}, {"20GiB", "1GB", "1GB"}} {
		a, f := newApp(t, nil), newCluster(t, 4, "a")
		a.Volumes = []renderer.Volume{{Path: a.Params.String("data_path"), Size: row.size}}
		parameters := f.config["postgresql"].(object)["parameters"].(object)
		if row.before != "" {
			parameters[slotLimitSetting] = row.before
		}

		must(t, f.renderer().limitSlots(t.Context(), a, patroniOf(a, f.look(), target(f.server("a")))))
		if got := parameters[slotLimitSetting]; got != row.want {
			t.Errorf("%+v: got %v", row, got)
		}
	}
}
