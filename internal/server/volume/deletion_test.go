package volume

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// ofWeb describes the volume "data" of the App "web". In these tests, the current apply has the ID "now".
const ofWeb = "web-0-data app=web replica=0 volume=data"

// The outcomes of a cleanup.
const (
	stays    = "stays"
	deleted  = "deleted"
	setAside = "set aside"
	refused  = "stays, with an error"
)

// A cleanup is the function under test. It gets the server's only volume, and an instance that has used the volume.
type cleanup func(ctx context.Context, s *Store, v Stored, i *inventory.Instance) error

type outcomes map[string]string // keyed by a volume in the notation of stored; "failed" means that it has a FailedWord snapshot

func (all outcomes) check(t *testing.T, clean cleanup) {
	t.Helper()
	for text, want := range all {
		server := incustest.New()
		s := storeOn(t, server)
		v := stored(text)
		createVolume(t, s, v)

		i := &inventory.Instance{
			Config:     map[string]string{app.KeyRun: "now"},
			Mounts:     map[string]inventory.Mount{"data": {Volume: v.Name, Pool: v.Pool}},
			OwnDevices: map[string]map[string]string{"data": {"type": "disk", "pool": v.Pool, "source": v.Name}},
		}
		err := clean(t.Context(), s, v, i)

		if got := outcomeOn(server, v, err); got != want {
			t.Errorf("%s: got %q with %v, want %q", text, got, err, want)
		}
	}
}

func storeOn(t *testing.T, server *incustest.Server) *Store {
	t.Cleanup(server.Close)
	env := Env{Incus: server.Client(t), Clock: retry.SystemClock{}, Run: "now", Warn: func(string, string, ...any) {}}
	return &Store{Env: env, App: "web", Volumes: []renderer.Volume{{Name: "data"}}, DefaultPool: incustest.DefaultPool}
}

func createVolume(t *testing.T, s *Store, v Stored) {
	t.Helper()
	v.Config[app.KeyFormat] = app.FormatTag
	err := s.Incus.CreateStoragePoolVolume(t.Context(), v.Pool, incus.StorageVolume{Name: v.Name, Config: v.Config})
	if _, failed := v.Config[app.TagPrefix+"failed"]; failed && err == nil {
		err = takeSnapshot(t.Context(), s.Incus, v.Pool, v.Name, "web-failed-20260101-120000")
	}
	if err != nil {
		t.Fatal(err)
	}
}

func outcomeOn(server *incustest.Server, v Stored, err error) string {
	left := server.Volumes()
	switch {
	case len(left) == 0:
		return deleted
	case strings.HasPrefix(left[0].Name, "old-"+v.Name) && left[0].Config[app.KeyApp] == "":
		return setAside
	case err != nil:
		return refused
	}
	return stays
}

func TestWhatADestroyDeletes(t *testing.T) {
	outcomes{
		ofWeb:                   stays,
		ofWeb + " retain=true":  stays,
		ofWeb + " retain=false": deleted,
		ofWeb + " retain=true phase=copying copy-of=fast": deleted,
		"blog-0-data app=blog volume=data retain=false":   stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, _ *inventory.Instance) error {
		return s.DeleteAll(ctx, false)
	})
}

func TestADestroyWarnsOfKeptDataWithoutAnHeir(t *testing.T) {
	for _, hasHeir := range []bool{false, true} {
		warns := false
		outcomes{ofWeb: stays}.check(t, func(ctx context.Context, s *Store, _ Stored, _ *inventory.Instance) error {
			s.Warn = func(title, _ string, _ ...any) { warns = title == Kept }
			return s.DeleteAll(ctx, hasHeir)
		})
		if warns == hasHeir {
			t.Errorf("it has an heir: %t; it warns: %t", hasHeir, warns)
		}
	}
}

func TestWhatARollbackDeletesOfItsOwnApply(t *testing.T) {
	outcomes{
		ofWeb + " run=now":        deleted,
		ofWeb + " run=earlier":    stays,
		ofWeb + " run=now failed": stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, _ *inventory.Instance) error {
		set := s.Of(Replica{Key: "0"})
		set.created = set.All()
		return set.Undo(ctx)
	})

	outcomes{
		"shop-db run=now":      deleted,
		"shop-db run=earlier":  stays,
		"shop-db run=now used": stays,
	}.check(t, func(ctx context.Context, s *Store, v Stored, _ *inventory.Instance) error {
		return s.DeleteUnused(ctx, v)
	})
}

// inUse is a server on which every volume is attached to an instance.
type inUse struct{ Incus }

func (inUse) DeleteStoragePoolVolume(context.Context, string, string) error { return incus.ErrInUse }

func TestRollbackLeavesAVolumeToItsLastUser(t *testing.T) {
	for want, outcome := range map[renderer.Volume]string{{}: refused, {Shared: true}: stays, {Common: &renderer.CommonVolume{}}: stays} {
		outcomes{ofWeb + " run=now": outcome}.check(t, func(ctx context.Context, s *Store, v Stored, _ *inventory.Instance) error {
			s.Incus = inUse{s.Incus}
			set := s.Of(Replica{Key: "0"})
			set.created = []Volume{{Want: want, Name: v.Name, Pool: v.Pool}}
			return set.Undo(ctx)
		})
	}
}

func TestWhatGoesWithTheCandidateOfAnInterruptedApply(t *testing.T) {
	outcomes{
		ofWeb + " run=now":                     deleted,
		ofWeb + " run=earlier":                 stays,
		ofWeb + " run=now failed":              stays,
		"web-data app=web volume=data run=now": stays, // all replicas share it
		"db-0-data app=db replica=0 run=now":   stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, i *inventory.Instance) error {
		return s.DeleteCreatedFor(ctx, i)
	})

	outcomes{ofWeb: stays}.check(t, func(ctx context.Context, s *Store, _ Stored, i *inventory.Instance) error {
		delete(i.Config, app.KeyRun) // neither says which apply has made it
		return s.DeleteCreatedFor(ctx, i)
	})
}

func TestWhichVolumeOfAClusterMemberIsDeleted(t *testing.T) {
	outcomes{
		ofWeb + " phase=candidate": deleted,
		ofWeb + " phase=active":    stays,
		ofWeb:                      stays,
		"db-0-data app=db volume=data phase=candidate":   stays,
		"web-0-logs app=web volume=logs phase=candidate": stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, i *inventory.Instance) error {
		return s.DeleteGeneration(ctx, i)
	})

	outcomes{
		ofWeb + " phase=candidate":              deleted,
		ofWeb + " phase=active":                 stays,
		ofWeb + " phase=candidate copy-of=fast": stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, _ *inventory.Instance) error {
		return s.DeleteUnusedGenerations(ctx)
	})
}

func TestWhatANewMemberDeletesToStartEmpty(t *testing.T) {
	const unneeded = ofWeb + " phase=candidate run=earlier"
	starts := func(r Replica, clustered bool, want renderer.Volume) cleanup {
		return func(ctx context.Context, s *Store, v Stored, _ *inventory.Instance) error {
			s.PerGeneration = clustered
			_, err := s.Of(r).deleteLeftover(ctx, &v.StorageVolume, Volume{Want: want, Name: v.Name, Pool: v.Pool})
			return err
		}
	}
	joins, own := Replica{JoinsCluster: true}, renderer.Volume{Name: "data"}

	outcomes{
		unneeded:                            deleted,
		ofWeb + " phase=active run=earlier": refused,
		ofWeb + " phase=candidate run=now":  stays,
	}.check(t, starts(joins, true, own))
	for _, other := range []cleanup{
		starts(Replica{}, true, own),
		starts(Replica{JoinsCluster: true, Candidate: &inventory.Instance{}}, true, own),
		starts(joins, false, own),
		starts(joins, true, renderer.Volume{Shared: true}),
		starts(joins, true, renderer.Volume{Existing: "mine"}),
	} {
		outcomes{unneeded: stays}.check(t, other)
	}
}

func TestWhatTheEndOfAMoveDoesToEachCopy(t *testing.T) {
	for fate, want := range map[MoveState]string{Stays: stays, Arrived: stays, Abandoned: stays, Incomplete: deleted, Superseded: deleted, Diverged: setAside} {
		outcomes{ofWeb: want}.check(t, func(ctx context.Context, s *Store, v Stored, _ *inventory.Instance) error {
			return s.EndMove(ctx, []Classified{{v, fate}})
		})
	}
}

func TestWhatTheReturnOfANodeDoesToItsVolumes(t *testing.T) {
	outcomes{
		ofWeb:                 setAside,
		ofWeb + " move=open":  setAside,
		ofWeb + " move=ahead": deleted,
		ofWeb + " log=true":   deleted,
		"blog-db app=blog":    stays,
	}.check(t, func(ctx context.Context, s *Store, _ Stored, _ *inventory.Instance) error {
		return s.Retire(ctx, inventory.Abandoned{Volumes: []string{"web-0-data"}})
	})
}

func TestWhichVolumeIsThatOfAService(t *testing.T) {
	want := Volume{Want: renderer.Volume{Common: &renderer.CommonVolume{Owner: "shop", Key: "db"}}}
	for text, own := range map[string]bool{
		"shop-db stack=shop volume=db": true, "shop-db stack=blog volume=db": false, "shop-db stack=shop volume=media": false, "shop-db": false,
	} {
		v := stored(text)
		if got := (&Store{}).owns(&v.StorageVolume, want); got != own {
			t.Errorf("%s is its own: %t", text, got)
		}
	}
}
