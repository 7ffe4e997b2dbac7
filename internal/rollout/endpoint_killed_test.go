package rollout_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// TestEndpointPointsToRunningInstanceAfterKill kills an update while its request to switch the endpoint is in flight. The server handles
// that request either immediately, or during an API call of the next run, or never.
func TestEndpointPointsToRunningInstanceAfterKill(t *testing.T) {
	for _, replicas := range []int{1, 2} {
		for _, next := range []string{"1.0.0", "1.1.0", "1.2.0"} {
			t.Run(fmt.Sprintf("%d replicas, then version %s", replicas, next), func(t *testing.T) {
				try := func(change, request int) (killed, arrived bool) {
					bubble(t, replicas, func(_ *testing.T, s *sim) { killed, arrived = s.killedAtSwitch(change, request, next) })
					return killed, arrived
				}
				for change := 1; ; change++ {
					if killed, _ := try(change, 0); !killed {
						break
					}
					sample.Kills(t, 7, func(n int) bool { _, arrived := try(change, n+1); return arrived })
				}
			})
		}
	}
}

// killedAtSwitch kills an update while it sends a change of the endpoint, and then runs a second update. It returns whether the
// first run was killed, and whether the server applied the change.
//   - change: the first run is killed at this change of the endpoint, counted from 1.
//   - request: the server applies the change during this API call of the second run, counted from 1. 0 means immediately.
//   - next: the version of the second update.
func (s *sim) killedAtSwitch(change, request int, next string) (killed, arrived bool) {
	s.T.Helper()
	s.MustCreate()
	s.Server.ResetRequests()
	s.Server.Kill(change, changesOfForwards, request == 0)
	_, err := s.Upgrade("1.1.0")
	if !s.Server.Killed() {
		must(s.T, err)
		return false, false
	}
	var late incus.NetworkForward
	for _, r := range s.Server.Requests() {
		if changesOfForwards(r) {
			must(s.T, json.Unmarshal(r.Body, &late))
		}
	}
	s.Server.Revive()
	s.Server.ResetRequests()
	arrived = request == 0
	old, requests := s.Server.Client(s.T), new(atomic.Int64)
	s.Server.Meanwhile(0, incustest.Any, func(ctx context.Context) bool {
		if requests.Add(1) == int64(request) && s.Server.Count(changesOfForwards) == 0 {
			arrived = true
			if err := old.PatchNetworkForward(ctx, incustest.DefaultNetwork, rollouttest.Listen, late); err != nil && ctx.Err() == nil {
				s.Violated("the late change failed: %s", err)
			}
		}
		s.checkEndpointTarget()
		return true
	})
	s.Must(s.Upgrade(next))
	return true, arrived
}

// checkEndpointTarget checks that the endpoint points to a running instance.
func (s *sim) checkEndpointTarget() {
	forward, _ := s.Server.ForwardInForce(incustest.DefaultNetwork, rollouttest.Listen)
	for _, i := range s.Server.Instances() {
		if i.Running() && len(forward.Ports) > 0 && forward.Ports[0].TargetAddress == s.Server.Address(i.Name) {
			return
		}
	}
	s.Violated("the endpoint points to no running instance: %s", s.Has())
}
