package releases_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

func TestEarlierReplicasKeepRunningAndRoll(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithClusters, "replicas.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		swarm, before := resources["swarm"], w.Incus.Instances()
		answers := func(version string) {
			t.Helper()
			found := w.Incus.Resolve("swarm-db", "web")
			other := func(name string) bool { return w.ConfigOf(name)[app.KeyVersion] != version }
			if len(found) != 2 || slices.ContainsFunc(found, other) {
				t.Errorf("the database finds %v, want two replicas of version %s", found, version)
			}
		}

		upgradeLinks(swarm)
		w.HasReplacedOnlyAgentsAndLinks(before)
		answers("2")

		config := With(swarm.Arguments(), "variables", Values{"TAG": "1"})
		swarm.AppliesWith(config, "Rolling update")
		swarm.MustBeSettled(config)
		answers("1")
		w.VolumeHas("m2", "swarm-db", OwnData)

		swarm.MustNot("destroy", swarm.Destroy())
		w.Has()
	})
}

func TestCopyThatAnEarlierReleaseHasAbandonedIsIgnoredUntilItsNodeReturns(t *testing.T) {
	t.Parallel()
	forEachRelease(t, recording.WithClusters, "abandoned.json", func(t *testing.T, w *World, resources map[string]*TestResource) {
		const oldData = "what the backup lacks"
		ledger, config := resources["ledger"], resources["ledger"].Arguments()
		w.Must(w.Incus.SetVolumeContentOn("m3", incustest.DefaultPool, "ledger-db", oldData))
		before := slices.DeleteFunc(w.Incus.Instances(), func(i incus.Instance) bool { return i.Name == "ledger-db" })

		w.Incus.OfflineMember("m3")
		ledger.MustStayAsItIs("ledger")

		t.Log("the node returns")
		w.Incus.BootMember("m3")
		upgradeAgent(resources["offsite"])
		if err := w.Replayed.Agents.RunNow(t.Context(), TheAgent+"-m3", "ledger"); err == nil {
			t.Error("its agent has backed up the old copy")
		}
		w.Must(w.Replayed.Agents.RunNow(t.Context(), TheAgent+"-m2", "ledger"))

		ledger.MustNot("refresh", ledger.Refresh())
		ledger.AppliesWith(config, "Old copy is deleted")
		ledger.MustBeSettled(config)
		w.HasReplacedOnlyAgentsAndLinks(before)
		w.Has(TheAgent+"-m1", TheAgent+"-m2", TheAgent+"-m3", "ledger-db-on-m2")
		w.Stores("ledger-db", "ledger-db@m2 old-ledger-db@m3")
		w.VolumeHas("m2", "ledger-db", OwnData)
		for _, v := range w.Incus.Volumes() {
			if strings.HasPrefix(v.Name, "old-") {
				w.VolumeHas("m3", v.Name, oldData)
			}
		}
	})
}
