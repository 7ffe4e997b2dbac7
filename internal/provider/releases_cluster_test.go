package provider_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierReplicasKeepRunningAndRoll(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithClusters, "replicas.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		swarm, before := resources["swarm"], w.incus.Instances()
		answers := func(version string) {
			t.Helper()
			found := w.incus.Resolve("swarm-db", "web")
			other := func(name string) bool { return w.configOf(name)[app.KeyVersion] != version }
			if len(found) != 2 || slices.ContainsFunc(found, other) {
				t.Errorf("the database finds %v, want two replicas of version %s", found, version)
			}
		}

		upgradeLinks(swarm)
		w.hasReplacedOnlyAgentsAndLinks(before)
		answers("2")

		config := with(swarm.arguments(), "variables", values{"TAG": "1"})
		swarm.appliesWith(config, "Rolling update")
		swarm.mustBeSettled(config)
		answers("1")
		w.volumeHas("m2", "swarm-db", ownData)

		swarm.mustNot("destroy", swarm.destroy())
		w.has()
	})
}

func TestCopyThatAnEarlierReleaseHasAbandonedIsIgnoredUntilItsNodeReturns(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithClusters, "abandoned.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		const oldData = "what the backup lacks"
		ledger, config := resources["ledger"], resources["ledger"].arguments()
		w.must(w.incus.SetVolumeContentOn("m3", incustest.DefaultPool, "ledger-db", oldData))
		before := slices.DeleteFunc(w.incus.Instances(), func(i incus.Instance) bool { return i.Name == "ledger-db" })

		w.incus.OfflineMember("m3")
		ledger.mustStayAsItIs("ledger")
		if n := w.incus.Count(changesObjects); n > 0 {
			t.Errorf("refresh and plan have sent %d writes", n)
		}

		t.Log("the node returns")
		w.incus.BootMember("m3")
		upgradeAgent(resources["offsite"])
		if err := w.replayed.agents.RunNow(t.Context(), theAgent+"-m3", "ledger"); err == nil {
			t.Error("its agent has backed up the old copy")
		}
		w.must(w.replayed.agents.RunNow(t.Context(), theAgent+"-m2", "ledger"))

		ledger.mustNot("refresh", ledger.refresh())
		ledger.appliesWith(config, "Old copy is deleted")
		ledger.mustBeSettled(config)
		w.hasReplacedOnlyAgentsAndLinks(before)
		w.has(theAgent+"-m1", theAgent+"-m2", theAgent+"-m3", "ledger-db-on-m2")
		w.stores("ledger-db", "ledger-db@m2 old-ledger-db@m3")
		w.volumeHas("m2", "ledger-db", ownData)
		for _, v := range w.incus.Volumes() {
			if strings.HasPrefix(v.Name, "old-") {
				w.volumeHas("m3", v.Name, oldData)
			}
		}
	})
}

func TestRestartsThatAnEarlierReleaseIgnoredWaitForTheNextUpdate(t *testing.T) {
	t.Parallel()
	forEachRelease(t, []string{"22a7f2de"}, "replicas.json", func(t *testing.T, w *world, resources map[string]*testResource) {
		swarm, before := resources["swarm"], w.incus.Instances()
		further := filepath.Join(t.TempDir(), "further.yaml")
		w.must(os.WriteFile(further, []byte(`services: {web: {labels: {autoheal: "true"}}}`), 0o600))
		config := swarm.arguments()
		config["files"] = []any{"testdata/releases/22a7f2de/swarm/compose.yaml", further}

		swarm.mustNot("refresh", swarm.refresh())
		swarm.appliesWith(config, "not yet in effect", "autoheal")
		swarm.mustBeSettled(config)
		w.hasReplacedOnlyAgentsAndLinks(before)
	})
}
