package stacks_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestDatabaseStopsAsSoonAsItsClientHasEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const saving, cleanup = 3 * time.Second, 2 * time.Second
		s := ShopThatStopsWhole(t)
		var exited atomic.Bool
		var webStops, dbStops atomic.Int64
		s.Incus.OnState = func(i incus.Instance, state *incus.InstanceState) {
			if i.Name == "shop-web" && exited.Load() {
				state.Pid = -1
			}
		}
		s.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
			switch i.Name {
			case "shop-db":
				dbStops.Store(time.Now().UnixNano())
			case "shop-web":
				webStops.Store(time.Now().UnixNano())
				time.Sleep(saving)
				exited.Store(true)
				time.Sleep(cleanup)
				exited.Store(false)
			}
			return nil
		}
		s.MustApply(s.Tag("1.1.0"))
		if after := time.Duration(dbStops.Load() - webStops.Load()); after < saving || after >= saving+cleanup {
			t.Errorf("db was stopped %s after web, whose program has ended after %s", after, saving)
		}
		s.Holds("1.0.0 1.1.0")
	})
}

func TestUpdateSurvivesARestartThatEndsAfterTheStop(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	var restarted atomic.Bool
	s.Incus.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances/shop-web"), func(context.Context) bool {
		return s.Incus.Edit("shop-web", func(i *incus.Instance) {
			restarted.Store(!i.Running())
			i.Status = incus.StatusRunning
		}) == nil
	})

	s.MustApply(s.Tag("1.1.0"))

	s.Holds("1.0.0 1.1.0")
	if !restarted.Load() {
		t.Error("the old instance has not started again after its stop")
	}
}
