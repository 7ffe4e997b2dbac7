package postgres

import (
	"context"
	"slices"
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

// EndElection implements renderer.Elector.
func (r Renderer) EndElection(ctx context.Context, c renderer.Cluster) error {
	if !managed(c.App) || c.App.Alone {
		return nil
	}
	return r.resumeRewinds(ctx, c, 0)
}

// resumeRewinds ends the suspension if each replica has a server, and all servers follow the primary. It waits for that for at most patience.
func (r Renderer) resumeRewinds(ctx context.Context, c renderer.Cluster, patience time.Duration) error {
	for spent := time.Duration(0); ; spent += steadyInterval {
		v, p, err := askAny(ctx, c.App, c.Prober, targets(c.Peers, ""))
		if err != nil {
			return err
		}
		config, err := p.config(ctx)
		if err != nil || !isRewindSuspended(config) {
			return err
		}

		mayDiffer := func(peer renderer.Peer) bool {
			return !peer.Running || r.checkMember(ctx, v, p.forTarget(peer.Target), anyLag) != nil
		}
		if len(c.Peers) >= c.App.Replicas && !slices.ContainsFunc(c.Peers, mayDiffer) {
			return p.change(ctx, rewindPatch(false))
		}
		if spent >= patience || r.wait(ctx, steadyInterval) != nil {
			return nil
		}
	}
}
