package rollout_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// story is the life of one App: several applies with faults, and a final apply without faults.
type story struct {
	Kind      string
	Clustered bool // the server is an Incus cluster
	PerNode   bool
	Replicas  int // of a database; other kinds are scaled in each round
	Leases    bool
	Rounds    []round
	Final     change
}

// round is one apply, with the faults that happen before and during it.
type round struct {
	Desired     change
	Hand        []hand          // manual changes before the apply
	OfflineNode string          // empty for none
	CallFaults  []callFault     // failing API calls
	Unhealthy   []unhealthySpan // times at which instances are unhealthy
	Cancel      time.Duration   // time until the run is cancelled; 0 for never
	Other       *change         // applied by another user at the same time
	Later       time.Duration   // delay of the other user's apply
	Destroy     bool            // destroy the App instead of applying
}

// change is the part of the desired state that differs between rounds.
type change struct {
	Version  string
	Replicas int
	Nodes    []string
	Group    string
	Memory   string
	Config   string
	Pool     string
	Endpoint bool
	Parallel int
}

// hand is a manual change of one of the App's instances.
type hand struct {
	Which int // index of the instance, modulo the number of instances
	What  string
}

// unhealthySpan is a period in which a replica's instances are unhealthy. From and To count from the start of each instance.
type unhealthySpan struct {
	Replica  int
	Version  string // of the affected instances; empty for all
	From, To time.Duration
}

// callFault makes the Nth API call that matches calls[Call] fail, as described by callFaults[What].
type callFault struct {
	What, Call string
	N          int
}

// calls are the kinds of API calls that can fail.
var calls = map[string]incustest.Match{
	"any":      incustest.Any,
	"write":    incustest.Mutating,
	"create":   incustest.To("POST", "/1.0/instances"),
	"state":    incustest.To("PUT", "/1.0/instances/*/state"),
	"patch":    incustest.To("PATCH", "/1.0/instances/*"),
	"delete":   incustest.To("DELETE", "/1.0/instances/*"),
	"file":     incustest.To("POST", "/1.0/instances/*/files"),
	"list":     incustest.To("GET", "/1.0/instances"),
	"wait":     incustest.To("GET", "/1.0/operations/*/wait"),
	"volume":   incustest.To("", "/1.0/storage-pools/*/volumes/**"),
	"forward":  incustest.To("", "/1.0/networks/*/forwards/**"),
	"snapshot": incustest.To("POST", "/1.0/storage-pools/*/volumes/custom/*/snapshots"),
}

// callFaults are the ways in which an API call can fail.
var callFaults = map[string]func(s *incustest.Server, n int, match incustest.Match){
	"500": func(s *incustest.Server, n int, m incustest.Match) {
		s.FailNth(n, m, 500, "an error that was scripted")
	},
	"503":         func(s *incustest.Server, n int, m incustest.Match) { s.FailNth(n, m, 503, "not now") },
	"403":         func(s *incustest.Server, n int, m incustest.Match) { s.FailNth(n, m, 403, "not authorized") },
	"busy":        func(s *incustest.Server, n int, m incustest.Match) { s.FailNth(n, m, 500, "database is locked") },
	"lost":        func(s *incustest.Server, n int, m incustest.Match) { s.LoseNth(n, m) },
	"answer lost": func(s *incustest.Server, n int, m incustest.Match) { s.FailAfterNth(n, m) },
	"operation":   func(s *incustest.Server, n int, m incustest.Match) { s.FailOperation(n, m, "it failed") },
	"forgotten":   func(s *incustest.Server, n int, m incustest.Match) { s.ForgetNth(n, m) },
	"slow":        func(s *incustest.Server, _ int, m incustest.Match) { s.Slow(m, 7*time.Second) },
	"killed":      func(s *incustest.Server, n int, m incustest.Match) { s.Kill(n, m, false) },
	"killed late": func(s *incustest.Server, n int, m incustest.Match) { s.Kill(n, m, true) },
}

var (
	kinds         = []string{"stateless", "reloadable", "volumes", "exclusive", "machine", "exclusive machine", "quorum", "switchover"}
	databaseKinds = []string{"database", "database cluster"}
	nodes         = []string{"m1", "m2", "m3"}
)

// single reports whether Apps of a kind always have one replica.
func single(kind string) bool {
	return kind == "exclusive" || kind == "machine" || kind == "exclusive machine" || kind == "database"
}

// isDatabase reports whether a kind has major upgrades.
func isDatabase(kind string) bool { return slices.Contains(databaseKinds, kind) }

// formsCluster reports whether the instances of a kind form a cluster with each other, as those of etcd do.
func formsCluster(kind string) bool {
	return kind == "quorum" || kind == "switchover" || isDatabase(kind)
}

// servesDuringUpdate reports whether a kind has no downtime during an update.
func servesDuringUpdate(kind string) bool {
	return kind == "stateless" || kind == "reloadable"
}

func stories(kinds []string) *rapid.Generator[story] {
	return rapid.Custom(func(t *rapid.T) story {
		s := story{Kind: rapid.SampledFrom(kinds).Draw(t, "kind"), Leases: rapid.Bool().Draw(t, "leases")}
		s.Clustered = s.Kind != "machine" && rapid.Bool().Draw(t, "clustered")
		s.PerNode = s.Clustered && !single(s.Kind) && !isDatabase(s.Kind) && (s.Kind == "volumes" || rapid.Bool().Draw(t, "per node"))
		if s.Kind == "database cluster" { // a major upgrade is refused together with scaling
			s.Replicas = rapid.IntRange(2, 3).Draw(t, "replicas")
		}
		s.Rounds = rapid.SliceOfN(s.rounds(), 1, 6).Draw(t, "rounds")
		good, _ := s.versions()
		s.Final = s.changes(good, []string{"one", "two"}).Draw(t, "final")
		return s
	})
}

// versions returns the versions that work, and those that fail.
func (s story) versions() (good, bad []string) {
	if isDatabase(s.Kind) {
		return []string{rollouttest.NewMajor, rollouttest.OldMajor, rollouttest.OldMajorPatched, rollouttest.NewMajorPatched},
			[]string{rollouttest.FailsRehearsal, rollouttest.FailsConversion, rollouttest.FailsGate}
	}
	return []string{"1.0.0", "1.1.0", "1.2.0"}, []string{"2.0.0"}
}

// changes generates random desired states.
func (s story) changes(versions, configs []string) *rapid.Generator[change] {
	return rapid.Custom(func(t *rapid.T) change {
		c := change{
			Version:  rapid.SampledFrom(versions).Draw(t, "version"),
			Replicas: rapid.IntRange(1, 5).Draw(t, "replicas"),
			Memory:   rapid.SampledFrom([]string{"", "64MiB", "128MiB"}).Draw(t, "memory"),
			Config:   rapid.SampledFrom(configs).Draw(t, "config"),
			Pool:     rapid.SampledFrom([]string{"", incustest.DefaultPool, "fast"}).Draw(t, "pool"),
			Endpoint: rapid.Bool().Draw(t, "endpoint"),
			Parallel: rapid.IntRange(0, 3).Draw(t, "parallel"),
		}
		if s.Replicas > 0 {
			c.Replicas = s.Replicas
		}
		if s.PerNode {
			c.Nodes = rapid.SliceOfNDistinct(rapid.SampledFrom(nodes), 1, 3, rapid.ID).Draw(t, "nodes")
		}
		if s.Clustered && !s.PerNode && !single(s.Kind) && !isDatabase(s.Kind) { // a major upgrade can't move replicas
			c.Group = rapid.SampledFrom([]string{"", "web"}).Draw(t, "group")
		}
		return c
	})
}

// rounds generates random applies with their faults.
func (s story) rounds() *rapid.Generator[round] {
	return rapid.Custom(func(t *rapid.T) round {
		good, bad := s.versions()
		any := s.changes(slices.Concat(good, bad), []string{"one", "two", "bad"})
		r := round{
			Desired:    any.Draw(t, "desired"),
			CallFaults: rapid.SliceOfN(anyCallFault(), 0, 3).Draw(t, "call faults"),
			Unhealthy:  rapid.SliceOfN(anyUnhealthySpan(good), 0, 2).Draw(t, "unhealthy"),
			Destroy:    rapid.IntRange(0, 19).Draw(t, "destroy") == 19,
		}
		if !formsCluster(s.Kind) { // manual changes could destroy the quorum
			r.Hand = rapid.SliceOfN(anyHand(), 0, 2).Draw(t, "hand")
		}
		if rapid.IntRange(0, 3).Draw(t, "cancelled") == 3 {
			r.Cancel = time.Duration(rapid.IntRange(1, 60).Draw(t, "cancel")) * time.Second
		}
		if s.Clustered && rapid.IntRange(0, 2).Draw(t, "has offline node") == 2 {
			r.OfflineNode = rapid.SampledFrom(nodes).Draw(t, "offline node")
		}
		if s.Leases && rapid.IntRange(0, 3).Draw(t, "another") == 3 {
			other := any.Draw(t, "other")
			r.Other, r.Later = &other, time.Duration(rapid.IntRange(0, 90).Draw(t, "later"))*time.Second
		}
		return r
	})
}

func anyCallFault() *rapid.Generator[callFault] {
	return rapid.Custom(func(t *rapid.T) callFault {
		m := callFault{What: rapid.SampledFrom(slices.Sorted(maps.Keys(callFaults))).Draw(t, "what"), Call: rapid.SampledFrom(slices.Sorted(maps.Keys(calls))).Draw(t, "call")}
		most := 8
		switch m.Call {
		case "any":
			most = 120
		case "write":
			most = 40
		}
		m.N = rapid.IntRange(1, most).Draw(t, "n")
		return m
	})
}

func anyUnhealthySpan(versions []string) *rapid.Generator[unhealthySpan] {
	return rapid.Custom(func(t *rapid.T) unhealthySpan {
		from := rapid.IntRange(0, 20).Draw(t, "from")
		return unhealthySpan{
			Replica: rapid.IntRange(0, 4).Draw(t, "replica"), Version: rapid.SampledFrom(append([]string{""}, versions...)).Draw(t, "of"),
			From: time.Duration(from) * time.Second, To: time.Duration(from+rapid.IntRange(1, 60).Draw(t, "for")) * time.Second,
		}
	})
}

func anyHand() *rapid.Generator[hand] {
	return rapid.Custom(func(t *rapid.T) hand {
		return hand{Which: rapid.IntRange(0, 9).Draw(t, "which"), What: rapid.SampledFrom([]string{"delete", "stop", "freeze", "start", "limit", "relocate"}).Draw(t, "what")}
	})
}

// desiredOf returns the complete desired state for a change.
func (w *world) desiredOf(c change) plan.Request {
	desired := w.Desired
	a := &desired.App
	a.Image, a.Version = "web/"+c.Version, c.Version
	a.Volumes = append([]renderer.Volume(nil), a.Volumes...)
	if c.Memory != "" {
		a.Limits = map[string]string{"limits.memory": c.Memory}
	}
	if w.story.Kind == "reloadable" {
		a.Params = renderer.Params{"config": c.Config}
	}
	if !single(w.story.Kind) {
		desired.Replicas = app.Replicas{Count: c.Replicas}
	}
	if w.story.PerNode {
		desired.Replicas, desired.Nodes = app.Replicas{PerNode: true}, c.Nodes
	}
	desired.Group, a.Replicas = c.Group, len(desired.ReplicaList())
	for n := range a.Volumes {
		if !formsCluster(w.story.Kind) { // Apps that form a cluster can't change the pool and the image in one apply
			a.Volumes[n].Pool = c.Pool
		}
	}
	if !c.Endpoint || w.story.Clustered {
		desired.Endpoint = nil
	}
	desired.Rollout.MaxParallel = c.Parallel
	return desired
}

// do changes an instance by hand, as a user could with the Incus CLI.
func (w *world) do(h hand) {
	var names []string
	for _, i := range w.Server.Instances() {
		if i.Config[app.KeyApp] == "web" && i.Config[app.KeyType] != "proxy" {
			names = append(names, i.Name)
		}
	}
	if len(names) == 0 {
		return
	}
	name := names[h.Which%len(names)]
	w.logf("by hand: %s %s", h.What, name)
	switch h.What {
	case "delete":
		if i, _ := w.Server.Instance(name); !servesDuringUpdate(w.story.Kind) && w.hasSibling(i) {
			return // skip: deleting both instances of an interrupted recreate update would lose data
		}
		w.Server.Remove(name)
		w.deleted = true
		return
	case "relocate":
		if !w.story.Clustered || len(w.Desired.App.Volumes) > 0 {
			return
		}
	}
	err := w.Server.Edit(name, func(i *incus.Instance) {
		switch h.What {
		case "stop":
			i.Status = "Stopped"
		case "freeze":
			if i.Status == "Running" {
				i.Status = "Frozen"
			}
		case "start":
			if servesDuringUpdate(w.story.Kind) { // not for kinds with volumes, because two instances would write to the same one
				i.Status = "Running"
			}
		case "limit":
			i.Config["limits.memory"] = "1GiB"
		case "relocate":
			i.Location = nodes[h.Which%len(nodes)]
			w.moved = append(w.moved, name+"@"+i.Location)
		}
	})
	if err != nil {
		w.Violated("%v", err)
	}
}

// String returns the story with one line per round.
func (s story) String() string {
	text := fmt.Sprintf("%s, cluster %t, per node %t, leases %t", s.Kind, s.Clustered, s.PerNode, s.Leases)
	for n, r := range s.Rounds {
		text += fmt.Sprintf("\n%d: %+v", n, r)
		if r.Other != nil {
			text += fmt.Sprintf("\n%d, the other user: %+v", n, *r.Other)
		}
	}
	return text + fmt.Sprintf("\nfinal: %+v", s.Final)
}
