package stacks_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func withRollout(s *Shop, tag string, rollout Values) Values {
	all := Values{"min_healthy_time": "2s", "healthy_deadline": "15s", "settle_time": "1s"}
	maps.Copy(all, rollout)
	return With(s.Tag(tag), "rollout", all)
}

func hasPorts(i incus.Instance) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(i.Devices)), func(name string) bool { return strings.HasPrefix(name, app.PortDevicePrefix) })
}

func TestClientsWaitAndOnlyWithoutAWatchThePortsStay(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rollout           Values
		ports, says, wait string
		startsOpen        bool
	}{
		{rollout: Values{}, says: app.ClientsWait, wait: ",30000,"},
		{rollout: Values{"client_wait": "1s"}, says: "Clients get errors after 1s", wait: ",1000,"},
		{rollout: Values{"min_healthy_time": "0s"}, says: "as soon as it listens", wait: ",30000,", startsOpen: true},
		{rollout: Values{"min_healthy_time": "0s", "keep_failed_data": false}, says: app.ClientsWait, wait: ",30000,"},
		{rollout: Values{}, ports: `"8000:80", "5353:53/udp"`, says: "can't wait at 5353:53/udp", wait: ",30000,"},
		{rollout: Values{"min_healthy_time": "0s"}, ports: `"8000:81"`, says: app.ClientsWait, wait: ",30000,", startsOpen: true},
		{rollout: Values{"min_healthy_time": "0s", "client_wait": "0s"}, says: "Clients of shop-web get errors, because rollout.client_wait is 0s"},
	} {
		s := RunningShop(t)
		if c.ports != "" {
			s.Write("compose.yaml", strings.Replace(ShopFile, `"8000:80"`, c.ports, 1))
		}
		var started incus.Instance
		onStart := s.Incus.OnStart
		s.Incus.OnStart = func(i incus.Instance) error {
			if i.Name == "shop-web" && i.Config[app.KeyPhase] == string(app.Candidate) {
				started = i
			}
			return onStart(i)
		}
		before, _ := s.Incus.Instance("shop-web")

		planned := s.Plan(withRollout(s, "2.0.0-bad", c.rollout))
		Mentions(t, planned.Diagnostics, c.says)
		Says(t, s.CarryOut(planned), "Rolled back", BadVersion)
		s.Holds("1.0.0")

		old, _ := s.Incus.Instance("shop-web")
		if wait := old.Config[launcher.WaitKey]; (wait == "") != (c.wait == "") || !strings.Contains(wait, c.wait) || !hasPorts(old) {
			t.Errorf("%v: the old instance has the wait %q, and ports: %t", c.rollout, wait, hasPorts(old))
		}
		if address := inventory.FixedAddress(before.Devices); !address.IsValid() || inventory.FixedAddress(started.Devices) != address {
			t.Errorf("%v: the new instance has not got the address %s", c.rollout, address)
		}
		if isOpen := !launcher.ParseHold(started.Config[launcher.HoldKey]).Blocks; !hasPorts(started) || isOpen != c.startsOpen {
			t.Errorf("%v: the new instance has started with ports: %t, and open: %t", c.rollout, hasPorts(started), isOpen)
		}
	}
}

func TestAnUpdateThatKeepsItsPortsConvergesAfterAKill(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 20, RunningShop, func(s *Shop, write int) (over bool) {
		config := withRollout(s, "1.1.0", Values{"min_healthy_time": "0s"})
		if !s.KilledAt(write, config) {
			return true
		}
		s.MustNot("refresh", s.Refresh())
		s.MustApply(config)
		s.MustBeSettled(config)
		if at := s.Incus.PortLeadsTo("", "tcp", "192.168.1.10", 8000); at != "shop-web" {
			t.Errorf("after a kill at write %d, the port routes to %q", write, at)
		}
		return false
	})
}
