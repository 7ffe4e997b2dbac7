package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// answers makes psql print a text for one query, and nothing for the others.
func (f *fakeCluster) answers(query, text string) {
	f.sql = func(_, statements string) string {
		if statements == query {
			return text
		}
		return ""
	}
}

func (f *fakeCluster) inspect(a renderer.App) renderer.Inspection {
	c := f.cluster(a, "")
	for n := range c.Peers {
		c.Peers[n].Running = true // also if its Patroni is down
	}
	return f.renderer().Inspect(f.t.Context(), c)
}

func TestOnlyAStandbyThatCannotRecoverIsBroken(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		change func(f *fakeCluster, s *server)
		want   renderer.Condition
	}{
		"streams":                {func(*fakeCluster, *server) {}, renderer.Healthy},
		"is slow":                {func(_ *fakeCluster, s *server) { s.replayed = 1 }, renderer.Healthy},
		"is being cloned":        {func(_ *fakeCluster, s *server) { s.state = "creating replica" }, renderer.CatchingUp},
		"follows a failover":     {func(_ *fakeCluster, s *server) { s.timeline = 0 }, renderer.CatchingUp},
		"lacks WAL":              {func(_ *fakeCluster, s *server) { s.cutOff, s.replayed = true, 1 }, renderer.Broken},
		"is ahead":               {func(_ *fakeCluster, s *server) { s.cutOff, s.replayed = true, 2000 }, renderer.Broken},
		"has another timeline":   {func(_ *fakeCluster, s *server) { s.cutOff, s.timeline = true, 7 }, renderer.Broken},
		"still takes writes":     {func(_ *fakeCluster, s *server) { s.cutOff, s.writes = true, true }, renderer.Broken},
		"doesn't start":          {func(_ *fakeCluster, s *server) { s.state = "start failed" }, renderer.Broken},
		"has no Patroni":         {func(_ *fakeCluster, s *server) { s.down, s.state = true, "" }, renderer.Broken},
		"doesn't reach etcd":     {func(_ *fakeCluster, s *server) { s.state = "" }, renderer.Failing},
		"is in a paused cluster": {func(f *fakeCluster, s *server) { s.cutOff, f.extra["pause"] = true, true }, renderer.Failing},
	} {
		f := newCluster(t, 4, "a", "b", "c")
		f.answers(slotsQuery, "100\n")
		row.change(f, f.server("c"))

		found := f.inspect(newApp(t, nil))
		if got := found.Members["c"]; found.Outage != nil || got.Condition != row.want || got.Expendable {
			t.Errorf("a standby that %s: got %+v (%v), want the condition %d, and its data kept", name, got, found.Outage, row.want)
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
		f.answers(slotsQuery, row.output)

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
