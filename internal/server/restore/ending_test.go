package restore

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestHowAJournalEnds(t *testing.T) {
	type instances = []*inventory.Instance
	tagged := func(key, value string, suspended bool) *inventory.Instance {
		return &inventory.Instance{Suspended: suspended, Config: map[string]string{key: value}}
	}
	var (
		waiting   = tagged(app.KeySuspension, `{"point": "shop-g1"}`, true)
		started   = tagged(app.KeySuspension, `{"point": "shop-g1"}`, false)
		earlier   = tagged(app.KeySuspension, `{"point": "shop-g0"}`, false)
		candidate = tagged(app.KeyPending, "this", false)
		committed = tagged(app.KeyCommitted, "this", false)
		replacing = Journal{Name: "shop-g1", RolloutID: "this", HasOldInstances: true}
		restoring = Journal{Name: "shop-g1", RolloutID: "this", HasOldInstances: true, IsRestoring: true}
		adding    = Journal{Name: "shop-g1", RolloutID: "this"}
	)
	for _, c := range []struct {
		name      string
		journal   Journal
		instances instances
		want      resolution
	}{
		{"an unfinished rollout is restored", replacing, instances{waiting, candidate}, endRestored},
		{"one committed instance commits all", replacing, instances{waiting, candidate, committed}, endCommitted},
		{"a commit counts after the old instances are gone", replacing, instances{committed}, endCommitted},
		{"the commit of another rollout doesn't count", replacing, instances{waiting, tagged(app.KeyCommitted, "other", false)}, endRestored},
		{"a restore that has begun is finished despite a commit", restoring, instances{waiting, committed}, endRestored},
		{"the data stays if the user has started one old instance", replacing, instances{waiting, started, candidate}, endSetAside},
		{"the data stays if the user has started one during a restore", restoring, instances{started}, endSetAside},
		{"the data stays if the user has deleted all old instances", replacing, instances{candidate}, endSetAside},
		{"an old instance of another rollout doesn't prevent the restore", replacing, instances{waiting, earlier}, endRestored},
		{"a rollout that replaces nothing needs no old instance", adding, instances{candidate}, endRestored},
	} {
		if got := c.journal.resolution(c.instances); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestWhatIsKeptBeforeARestore(t *testing.T) {
	type want = preparationSteps
	const ran, idle = time.Second, 0
	served := &Point{}
	for _, c := range []struct {
		name    string
		journal Journal
		keep    Keeping
		since   time.Duration // from the journal to the last start
		want    want
	}{
		{"a later apply keeps what a running database has written", Journal{IsDataInUse: true}, KeepAll, idle, want{
			saveInterrupted: true, recordRestoring: true,
		}},
		{"it doesn't take half-restored data for that", Journal{IsDataInUse: true, IsRestoring: true}, KeepAll, idle, want{}},
		{"an apply discards what its new version wrote without clients", Journal{}, KeepNoted, ran, want{recordRestoring: true}},
		{"an apply keeps what clients could write", Journal{FailedPoint: served}, KeepNoted, ran, want{saveFailedData: true, recordRestoring: true}},
		{"a later apply keeps the data if an instance has run", Journal{}, KeepAll, ran, want{saveInterrupted: true, recordRestoring: true}},
		{"a later apply keeps nothing if no instance has run", Journal{}, KeepAll, idle, want{recordRestoring: true}},
		{"a later apply keeps what the earlier one meant to", Journal{FailedPoint: served}, KeepAll, idle, want{saveFailedData: true, recordRestoring: true}},
		{"the user can have all discarded", Journal{FailedPoint: served}, KeepNothing, ran, want{deleteFailedData: true, recordRestoring: true}},
		{"half-restored data is not kept", Journal{FailedPoint: served, IsRestoring: true}, KeepAll, idle, want{}},
		{"what was kept before the restore began is not deleted", Journal{FailedPoint: served, IsRestoring: true}, KeepNothing, idle, want{}},
		{"half-restored data is kept if an instance has run on it", Journal{IsRestoring: true}, KeepAll, ran, want{
			saveInterrupted: true, recordRestoring: true,
		}},
	} {
		c.journal.LastStart = noon
		if got := c.journal.stepsBeforeRestore(c.keep, noon.Add(c.since)); got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}
