package dockerapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// instanceOf returns an instance of the first replica of the App web. more has further keys and their values.
func instanceOf(name, status string, phase app.Phase, generation int, more ...string) incus.Instance {
	raw := incus.Instance{Name: name, Status: status}
	raw.Config = map[string]string{app.KeyApp: "web", app.KeyReplica: "0", app.KeyPhase: string(phase), app.KeyGeneration: strconv.Itoa(generation)}
	for pair := range slices.Chunk(more, 2) {
		raw.Config[pair[0]] = pair[1]
	}
	return raw
}

func TestEachReplicaHasOneContainer(t *testing.T) {
	t.Parallel()
	const on, off = incus.StatusRunning, incus.StatusStopped
	type instances = []incus.Instance
	drill := temporary.SandboxName("web")
	for name, c := range map[string]struct {
		all  []incus.Instance
		want []string
	}{
		"the promoted one beside a candidate": {instances{instanceOf("old", on, app.Active, 1), instanceOf("new", on, app.Candidate, 2)}, []string{"old"}},
		"the one that runs":                   {instances{instanceOf("old", off, app.Active, 1), instanceOf("new", on, app.Candidate, 2)}, []string{"new"}},
		"the newest":                          {instances{instanceOf("old", on, app.Active, 1), instanceOf("new", on, app.Active, 2)}, []string{"new"}},
		"a first one before its start":        {instances{instanceOf("new", off, app.Candidate, 0)}, []string{"new"}},
		"two replicas": {
			instances{instanceOf("a", on, app.Active, 1), instanceOf("b", on, app.Active, 1, app.KeyReplica, "1")}, []string{"a", "b"},
		},
		"no foreign instance": {instances{{Name: "foreign", Status: on}}, nil},
		"no agent":            {instances{instanceOf("agent", on, app.Active, 1, app.KeyDockerSocket, "{}")}, nil},
		"no link":             {instances{instanceOf("link", on, app.Active, 1, app.KeyLinkOf, "shop")}, nil},
		"no copy for a drill": {instances{instanceOf("web", off, app.Active, 1), instanceOf(drill, on, app.Active, 1)}, []string{"web"}},
	} {
		for range 2 {
			slices.Reverse(c.all)
			var got []string
			for _, i := range chooseInstances("default", c.all) {
				got = append(got, i.Name)
			}
			if slices.Sort(got); !slices.Equal(got, c.want) {
				t.Errorf("%s: got %v", name, got)
			}
		}
	}
}

func TestAServiceWithoutAllOfItsLabelsIsHidden(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		service, listing string
		want             bool
	}{
		{"", "", false},
		{"web", listing.Listing{}.Text(), false},
		{"web", listing.Listing{Hidden: true}.Text(), true},
		{"web", "", true}, // of an earlier release
	} {
		if got := isHidden(instanceOf("web", incus.StatusRunning, app.Active, 1, app.KeyService, c.service, listing.Key, c.listing)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func pictureOf(all ...entry) *containerList {
	p := &containerList{entries: map[string]entry{}}
	for _, e := range all {
		p.entries[e.id] = e
	}
	return p
}

func TestTheLastServerOfARouteStaysWhileItMayReturn(t *testing.T) {
	t.Parallel()
	up := entry{id: "a", app: "web", state: container.StateRunning}
	down := entry{id: "a", app: "web", state: container.StateExited}
	starting := entry{id: "a", app: "web", state: container.StateRunning, health: container.Starting}
	healthy := entry{id: "a", app: "web", state: container.StateRunning, health: container.Healthy}
	sibling := entry{id: "b", app: "web", state: container.StateRunning}
	stranger := entry{id: "b", app: "wiki", state: container.StateRunning}
	kept := entry{id: "a", app: "web", state: container.StateRunning, health: container.Healthy, lastLockedAt: time.Unix(5, 0)}
	crashed := entry{id: "a", app: "web", state: container.StateRunning, health: container.Starting, started: time.Unix(6, 0)}

	for name, c := range map[string]struct {
		before, now []entry
		why         outageCause
		kept        bool
	}{
		"stopped by an update":      {[]entry{up}, []entry{down}, causeUpdate, true},
		"between two instances":     {[]entry{healthy}, nil, causeUpdate, true},
		"not yet healthy":           {[]entry{healthy}, []entry{starting}, causeUpdate, true},
		"not yet after the update":  {[]entry{kept}, []entry{starting}, causeUnknown, true},
		"another App serves":        {[]entry{up}, []entry{down, stranger}, causeUpdate, true},
		"its node doesn't answer":   {[]entry{up}, []entry{down}, causeNodeUnreachable, true},
		"stopped for good":          {[]entry{kept}, []entry{down}, causeUnknown, false},
		"crashed after the update":  {[]entry{kept}, []entry{crashed}, causeUnknown, false},
		"crashed without an update": {[]entry{healthy}, []entry{crashed}, causeUnknown, false},
		"another replica serves":    {[]entry{up}, []entry{down, sibling}, causeUpdate, false},
		"it has never served":       {[]entry{starting}, []entry{down}, causeUpdate, false},
		"it serves again":           {[]entry{up}, []entry{healthy}, causeUpdate, false},
	} {
		for range 200 { // a small map reverses its order in only one of eight loops
			p := pictureOf(c.now...)
			p.carryOver(pictureOf(c.before...), time.Unix(9, 0), func(entry) outageCause { return c.why })

			want := pictureOf(c.now...).entries["a"]
			if c.kept {
				want = c.before[0]
			}
			if got := p.entries["a"]; got.state != want.state || got.health != want.health || p.mayChangeSoon != c.kept {
				t.Fatalf("%s: got %+v", name, p)
			}
			if isNoted := p.entries["a"].lastLockedAt.Unix() == 9; isNoted != (c.kept && c.why == causeUpdate) {
				t.Fatalf("%s: it was last locked at %s", name, p.entries["a"].lastLockedAt)
			}
		}
	}
}

func TestAKeptEntryIsClosedIfItsInstanceIsOrTheAgentHasJustStarted(t *testing.T) {
	t.Parallel()
	up := entry{id: "a", app: "web", state: container.StateRunning, networkOwnerID: "vpn"}
	down := entry{id: "a", app: "web", state: container.StateExited, health: container.Unhealthy}
	for name, c := range map[string]struct {
		before *containerList
		now    entry
		closed bool
	}{
		"an ordinary update": {pictureOf(up), down, false},
		"a closed instance":  {pictureOf(up), down.withClosedAddress(), true},
		"a new agent":        {pictureOf(down).assumedPrevious(), down, true},
	} {
		p := pictureOf(c.now)
		p.carryOver(c.before, time.Time{}, func(entry) outageCause { return causeUpdate })
		if got := p.entries["a"]; !got.isServing() || got.hasClosedAddress() != c.closed || (got.networkOwnerID == "") != c.closed {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestEventsOfAChange(t *testing.T) {
	t.Parallel()
	up := entry{id: "a", state: container.StateRunning, labels: map[string]string{"rule": "a"}}
	with := func(change func(*entry)) entry {
		e := up
		e.labels = maps.Clone(up.labels)
		change(&e)
		return e
	}
	down := with(func(e *entry) { e.state = container.StateExited })
	paused := with(func(e *entry) { e.state = container.StatePaused })
	healthy := with(func(e *entry) { e.health = container.Healthy })

	for _, c := range []struct {
		before, now entry
		want        string
	}{
		{up, up, "[]"},
		{healthy, healthy, "[]"},
		{entry{}, with(func(e *entry) { e.state = container.StateCreated }), "[create]"},
		{entry{}, healthy, "[create start health_status: healthy]"},
		{up, down, "[die stop]"},
		{down, up, "[start]"},
		{up, entry{}, "[die stop destroy]"},
		{down, entry{}, "[destroy]"},
		{up, paused, "[pause]"},
		{paused, up, "[unpause]"},
		{with(func(e *entry) { e.state = container.StateRestarting }), up, "[start]"},
		{up, with(func(e *entry) { e.started = time.Unix(1, 0) }), "[die stop start]"},
		{up, with(func(e *entry) { e.labels["rule"] = "b" }), "[start]"},
		{up, with(func(e *entry) { e.address = netip.MustParseAddr("192.0.2.1") }), "[start]"},
		{up, with(func(e *entry) { e.ports = network.PortMap{network.MustParsePort("80"): nil} }), "[start]"},
		{up, with(func(e *entry) { e.networks = map[string][]string{"edge": nil} }), "[start]"},
		{healthy, with(func(e *entry) { e.health = container.Unhealthy }), "[health_status: unhealthy]"},
	} {
		if got := fmt.Sprint(actionsBetween(c.before, c.now)); got != c.want {
			t.Errorf("from %+v to %+v: got %s, want %s", c.before, c.now, got, c.want)
		}
	}
}

func TestAnInstanceThatKeepsCrashingIsRestarting(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		starts []int64
		now    int64
		want   bool
	}{
		{[]int64{99, 100, 110, 120}, 129, true},
		{[]int64{99, 100, 110, 120}, 132, false},
		{[]int64{99, 100, 102, 102}, 103, false},
		{[]int64{99, 100, 110, 120, 200}, 201, false},
	} {
		var r startHistory
		for _, at := range c.starts {
			r = r.withStart(time.Unix(at, 0))
		}
		if got := r.isRestarting(time.Unix(c.now, 0)); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestTheAddressIsThatOfEth0(t *testing.T) {
	t.Parallel()
	var state incus.InstanceState
	err := json.Unmarshal([]byte(`{"network": {
		"enp5s0": {"hwaddr": "02:aa:00:00:00:01", "addresses": [{"address": "192.0.2.1", "scope": "global"}]},
		"tun0": {"addresses": [{"address": "10.8.0.2", "scope": "global"}]}}}`), &state)
	if err != nil {
		t.Fatal(err)
	}
	for mac, want := range map[string]string{"02:AA:00:00:00:01": "192.0.2.1", "": "invalid IP"} {
		if got := findEth0Address(&state, mac).String(); got != want {
			t.Errorf("%q: got %s", mac, got)
		}
	}
}
