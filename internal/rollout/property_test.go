package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// TestNextApplyAlwaysConverges exposes Apps of all kinds to random changes, faults, kills, offline nodes, concurrent applies and
// manual changes. After that, an apply without faults must reach the desired state.
func TestNextApplyAlwaysConverges(t *testing.T) {
	checkStories(t, 10, 600, kinds)
}

// TestNextApplyConvergesAfterMajorUpgrades is TestNextApplyAlwaysConverges only for databases.
func TestNextApplyConvergesAfterMajorUpgrades(t *testing.T) { checkStories(t, 6, 100, databaseKinds) }

func checkStories(t *testing.T, runs, torture int, kinds []string) {
	var first sync.Once
	sample.Check(t, runs, torture, func(rt *rapid.T, count func(string)) {
		s := stories(kinds).Draw(rt, "story")
		var broken, told []string
		refused := false
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, s)
			w.live()
			broken = w.Violations
			told = w.log
			refused = w.refused
		})
		if refused {
			count("refused")
		}
		if len(broken) > 0 {
			text := fmt.Sprintf("%s\n%s\n--\n%s", s, strings.Join(told, "\n"), strings.Join(broken, "\n"))
			first.Do(func() {
				t.Log("first failing case, before rapid reduced it (reducing may not work if the failure depends on the order of concurrent calls):\n" + text)
			})
			rt.Log(text)
			rt.Fatal("an invariant is broken") // while shrinking, rapid uses this message to recognize the same failure
		}
	})
}

// live runs all rounds of the story, and then checks an apply without faults.
func (w *world) live() {
	if isDatabase(w.story.Kind) {
		w.round(-1, round{Desired: change{Version: rollouttest.OldMajor, Replicas: w.story.Replicas}})
		w.Database.Check()
	}
	for n, r := range w.story.Rounds {
		w.round(n, r)
		if len(w.Violations) > 0 {
			return
		}
	}
	w.endFaults()
	if isDatabase(w.story.Kind) {
		w.convergeDatabase()
	} else {
		w.converge()
	}
}

// convergeDatabase is converge for a database. The engine may refuse the final version, for example a downgrade. But it must then accept
// a version that can read the data, and after that the upgrade.
func (w *world) convergeDatabase() {
	final := w.story.Final.Version
	if w.state != nil && !w.state.tainted {
		if w.converge(); !w.refused {
			w.Database.Check()
			return
		}
	}
	versions := []string{w.Database.UsableVersion()}
	if final > versions[0] {
		versions = append(versions, final)
	}
	for _, version := range versions {
		w.story.Final.Version, w.refused = version, false
		if w.converge(); w.refused {
			w.Violated("version %s is refused, although nothing else would work", version)
		}
		w.Database.Check()
	}
}

func (w *world) round(n int, r round) {
	since := w.Server.Count(incustest.Any)
	for _, h := range r.Hand {
		w.do(h)
	}
	w.watching.Lock()
	w.unhealthySpans = r.Unhealthy
	w.watching.Unlock()
	if r.OfflineNode != "" {
		w.Server.OfflineMember(r.OfflineNode)
	}
	for _, m := range r.CallFaults {
		callFaults[m.What](w.Server, m.N, calls[m.Call])
	}
	ctx, stop := context.WithCancel(w.T.Context())
	if r.Cancel > 0 {
		ctx, stop = context.WithTimeout(w.T.Context(), r.Cancel)
	}
	defer stop()
	other := make(chan error, 1)
	if r.Other != nil {
		go func() { other <- w.applyAsOther(*r.Other, r.Later) }()
	} else {
		other <- nil
	}
	var err error
	if r.Destroy {
		err = w.remove(ctx)
	} else {
		_, err = w.apply(ctx, r.Desired)
	}
	w.logf("%d: %v", n, err)
	if err := <-other; err != nil {
		w.logf("%d: the other user: %v", n, err)
	}
	w.logf("%d: %s", n, w.Has())
	w.checkRequests(since)
	w.endFaults()
	w.recordData()
}

// applyAsOther applies a change as another user, who has imported the App into a Terraform state of their own.
func (w *world) applyAsOther(c change, later time.Duration) error {
	time.Sleep(later)
	engine := *w.Engine
	engine.Incus = w.Server.Client(w.T)
	engine.Locks = &rollout.Locks{}
	engine.Leases = w.NewLeases("bob@laptop")
	shared := &rollouttest.Sim{Engine: &engine, T: w.T, Server: w.Server, Desired: w.Desired}
	other := &world{sim: &sim{shared}, story: w.story}
	desired := other.desiredOf(c)
	o, err := engine.Observe(w.T.Context(), "web", inventory.App{})
	if err != nil || o.Empty() {
		return err
	}
	other.state = &recorded{}
	other.state.save(o)
	if _, err := other.plan(&desired); err != nil {
		return err
	}
	w.watching.Lock()
	maps.DeleteFunc(w.wanted, func(key string, _ bool) bool {
		return !slices.ContainsFunc(desired.ReplicaList(), func(m app.Replica) bool { return m.Key == key })
	})
	w.watching.Unlock()
	_, err = engine.Apply(w.T.Context(), desired)
	return err
}

// endFaults ends all faults and waits until old locks have expired.
func (w *world) endFaults() {
	w.Server.Revive()
	for _, node := range nodes {
		w.Server.OnlineMember(node)
	}
	w.watching.Lock()
	w.unhealthySpans = nil
	w.watching.Unlock()
	time.Sleep(5 * time.Minute)
}

// recordData records the data of serving replicas. From now on this data must not be lost.
func (w *world) recordData() {
	for _, i := range w.Server.Instances() {
		if i.Config[app.KeyApp] != "web" || i.Config[app.KeyPhase] != string(app.Active) || i.Devices["data"] == nil {
			continue
		}
		w.watching.Lock()
		w.precious[i.Config[app.KeyReplica]] = expectedData(i.Config[app.KeyReplica])
		w.watching.Unlock()
	}
}

// converge applies the final desired state without faults and checks the result.
func (w *world) converge() {
	var err error
	const most = 2
	for n := range most {
		before, refused := w.Server.Count(write), err
		_, err = w.apply(w.T.Context(), w.story.Final)
		kept := errors.Is(err, inventory.ErrExists) && w.state != nil && strings.Contains(err.Error(), "contains data of an earlier cluster")
		if (kept || errors.Is(err, inventory.ErrRefused)) && refused != nil && refused.Error() == err.Error() && w.Server.Count(write) == before {
			w.refused = true // the second apply was refused like the first, without changing anything
			return
		}
		if errors.Is(err, inventory.ErrExists) && w.state == nil {
			w.importApp()
			_, err = w.apply(w.T.Context(), w.story.Final)
		}
		w.logf("without faults, %d: %v: %s", n, err, w.Has())
		if err == nil {
			break
		}
	}
	if err != nil {
		w.Violated("%d applies without faults failed: %v", most, err)
		return
	}
	w.checkServer()
	before := w.Server.Count(write)
	result, err := w.apply(w.T.Context(), w.story.Final)
	if err != nil || !result.Plan.Empty() {
		w.Violated("an apply without changes has the plan %v (%v), want none", result.Plan.Describe(), err)
	}
	if n := w.Server.Count(write) - before; n > 0 {
		w.Violated("an apply without changes made %d API calls that change something", n)
	}
}

// write matches API calls that change something. Locks don't count: they are Incus profiles in a project of their own.
func write(r incustest.Request) bool {
	return r.Mutating() && !strings.HasPrefix(r.Path, "/1.0/profiles") && !strings.HasPrefix(r.Path, "/1.0/projects")
}

func (w *world) importApp() {
	o, err := w.Observe(w.T.Context(), "web", inventory.App{})
	if err != nil {
		w.Violated("import: %v", err)
		return
	}
	w.state = &recorded{}
	w.state.save(o)
}

// checkServer checks that the server matches the final desired state.
func (w *world) checkServer() {
	desired := w.desiredOf(w.story.Final)
	var want, got []string
	for _, m := range desired.ReplicaList() {
		want = append(want, m.Key+" active Running "+w.story.Final.Version)
	}
	mounted := map[string]bool{}
	for _, i := range w.Server.Instances() {
		tags, ours, err := app.ParseTags(i.Config)
		if !ours || tags.App != "web" {
			continue
		}
		got = append(got, fmt.Sprintf("%s %s %s %s", tags.Replica, tags.Phase, i.Status, tags.Version))
		if err != nil || desired.Replicas.PerNode && i.Location != tags.Replica && !slices.Contains(w.moved, i.Name+"@"+i.Location) {
			w.Violated("%s has invalid tags or is on the wrong node (%s): %v", i.Name, i.Location, err)
		}
		if i.Config["limits.memory"] != w.story.Final.Memory {
			w.Violated("%s has limits.memory %q, want %q", i.Name, i.Config["limits.memory"], w.story.Final.Memory)
		}
		if i.Devices["data"] != nil {
			w.checkVolume(i.Name, mounted)
		}
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		w.Violated("the instances are %q, want %q", got, want)
	}
	w.checkUnusedVolumes(desired, mounted)
	forward, there := w.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen)
	first := w.state.observed.Replicas[desired.ReplicaList()[0].Key]
	if there != (desired.Endpoint != nil) || (there && (first == nil || forward.Ports[0].TargetAddress != w.Server.Address(first.Active.Name))) {
		w.Violated("the endpoint is %v (exists: %t), want it to exist: %t; %s", forward, there, desired.Endpoint != nil, w.Has())
	}
	for name, was := range w.foreign {
		if is := w.foreignNow()[name]; is != was {
			w.Violated("the foreign resource %s was changed from %s to %s", name, was, is)
		}
	}
}

// checkUnusedVolumes checks that each volume is in use, unless it belongs to a removed replica. A failed destroy may also leave the volumes of
// deleted cluster members, because their data may be newer than the surviving members' data.
func (w *world) checkUnusedVolumes(desired plan.Request, mounted map[string]bool) {
	for _, pool := range []string{incustest.DefaultPool, "fast"} {
		all, err := w.Incus.GetStoragePoolVolumes(w.T.Context(), pool, incus.AllNames)
		if err != nil {
			w.Violated("%v", err)
		}
		for _, v := range all {
			key := v.Config[app.KeyReplica]
			configured := slices.ContainsFunc(desired.ReplicaList(), func(m app.Replica) bool { return m.Key == key })
			kept := formsCluster(w.story.Kind) && w.removed && v.Config[app.KeyPhase] == string(app.Active)
			kept = kept || w.Database.IsOldData(v)
			if v.Config[app.KeyApp] == "web" && !mounted[pool+v.Location+v.Name] && !kept && (configured || formsCluster(w.story.Kind) && w.precious[key] == "" && !w.removed) {
				w.Violated("volume %s in pool %s on %s is unused: %v", v.Name, pool, v.Location, v.Config)
			}
		}
	}
}

// checkVolume checks the pool, the content and the snapshots of an instance's volume, and adds the volume to mounted.
func (w *world) checkVolume(instance string, mounted map[string]bool) {
	i, _ := w.Server.Instance(instance)
	replica, pool := rollouttest.DataPlace(i)
	name := i.Devices["data"]["source"]
	location := replica
	if location == "" {
		location = "none"
	}
	mounted[pool+location+name] = true
	if w.story.Final.Pool != "" && pool != w.story.Final.Pool && !formsCluster(w.story.Kind) {
		w.Violated("the volume of %s is in pool %s, want %s", instance, pool, w.story.Final.Pool)
	}
	content, there := w.Server.VolumeContentOn(replica, pool, name)
	key := i.Config[app.KeyReplica]
	if !there || !formsCluster(w.story.Kind) && content != expectedData(key) {
		w.Violated("the volume %s of %s contains %q (exists: %t)", name, instance, content, there)
	}
	snapshots, err := rollouttest.WithoutInterrupted(w.Incus.UseTarget(replica).GetStoragePoolVolumeSnapshots(w.T.Context(), pool, name))
	if err != nil || len(snapshots) > 0 {
		w.Violated("the volume %s of %s has snapshots %v (%v)", name, instance, snapshots, err)
	}
}
