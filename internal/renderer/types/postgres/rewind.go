package postgres

import (
	"context"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Patroni runs pg_rewind on a server that has writes which the primary lacks, and that discards those writes. After a failover they were never
// acknowledged, but after a forced promotion they may have been. So Elect suspends rewinding until all replicas follow the new primary. Until then, such a
// server stays broken with its data, and the apply that rebuilds it keeps its volume.
//
// The suspension is in the cluster-wide configuration, which also reaches a server that returns later. use_pg_rewind would have no effect there, because
// each server's own file sets it. So the configuration names a program that doesn't exist.
const suspendedRewind = "suspended-after-a-forced-promotion"

// rewindPatch returns the change of the cluster-wide configuration that suspends or resumes rewinding.
func rewindPatch(suspend bool) object {
	var programs any // null removes the key
	if suspend {
		programs = object{"pg_rewind": suspendedRewind}
	}
	return object{"postgresql": object{"bin_name": programs}}
}

func isRewindSuspended(config object) bool {
	server, _ := config["postgresql"].(object)
	programs, _ := server["bin_name"].(object)
	return programs["pg_rewind"] == suspendedRewind
}

// resumeRewinds ends the suspension if each of the App's replicas has a healthy server. It waits for that for at most patience.
func (r Renderer) resumeRewinds(ctx context.Context, a renderer.App, look renderer.Dialer, peers []renderer.Peer, patience time.Duration) error {
	for spent := time.Duration(0); ; spent += steadyInterval {
		v, p, err := askAny(ctx, a, look, targets(peers, ""))
		if err != nil {
			return err
		}
		config, err := p.config(ctx)
		if err != nil || !isRewindSuspended(config) {
			return err
		}

		healthy := map[string]bool{}
		for _, peer := range peers {
			if peer.Running && r.checkMember(ctx, v, p.forTarget(peer.Target), anyLag) == nil {
				healthy[peer.Replica] = true
			}
		}
		if len(healthy) >= a.Replicas {
			return p.change(ctx, rewindPatch(false))
		}
		if spent >= patience || r.wait(ctx, steadyInterval) != nil {
			return nil
		}
	}
}
