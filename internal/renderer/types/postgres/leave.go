package postgres

import (
	"context"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Leave implements renderer.Clustered. It refuses to remove the leader while other instances exist. A standby can simply
// stop: Patroni no longer treats it as synchronous, and drops it from the cluster after ttl.
func (r Renderer) Leave(ctx context.Context, c renderer.Cluster) error {
	others := targets(c.Peers, c.Self.Instance)
	if len(others) == 0 {
		return r.checkOnlyRunning(ctx, c)
	}
	v, p, err := askAny(ctx, c.App, c.Prober, others)
	if err != nil {
		return fmt.Errorf("could not find out whether %s is the leader: %w", c.Self.Instance, err)
	}
	leader, err := v.leader()
	if err != nil {
		return fmt.Errorf("%s may have data that no other instance has: %w", c.Self.Instance, err)
	}
	if leader.Name == c.Self.Instance {
		return fmt.Errorf("%s is still the leader: apply again to retry the switchover", leader.Name)
	}
	return r.restoreSharedSettings(ctx, c, p)
}

// checkOnlyRunning returns an error if the leaving instance is the leader and all other instances are stopped.
func (r Renderer) checkOnlyRunning(ctx context.Context, c renderer.Cluster) error {
	if len(c.Peers) <= 1 || !c.Self.Running || len(c.Self.Addresses) == 0 {
		return nil
	}
	v, err := patroniOf(c.App, c.Prober, c.Self.Target).cluster(ctx)
	if err != nil {
		return nil // an instance whose Patroni is down can't be the leader
	}
	if leader, err := v.leader(); err == nil && leader.Name == c.Self.Instance {
		return fmt.Errorf("%s is the leader, and no other instance is running: start another instance first", leader.Name)
	}
	return nil
}

// restoreSharedSettings undoes shareSettings after a failed rollout. It does nothing if another running instance already has
// the new settings in its serverPath file.
func (r Renderer) restoreSharedSettings(ctx context.Context, c renderer.Cluster, p patroni) error {
	was, found := object(nil), false
	for _, peer := range c.Running() {
		if peer.Instance == c.Self.Instance {
			continue
		}
		text, err := inside{c.Machine, peer.Instance}.read(ctx, serverPath)
		if err != nil {
			return err
		}
		var server struct {
			Bootstrap struct{ DCS object } `yaml:"bootstrap"`
		}
		if text == "" || yaml.Unmarshal([]byte(text), &server) != nil {
			continue
		}
		config := server.Bootstrap.DCS
		if patch(object{"postgresql": object{"parameters": wantedShared(c.App)}}, object{"postgresql": config["postgresql"]}, shared) == nil {
			return nil // this peer already uses the new settings
		}
		was, found = object{"postgresql": config["postgresql"]}, true
	}
	if !found {
		return nil
	}
	is, err := p.config(ctx)
	if err != nil {
		return err
	}
	if change := patch(is, was, shared); change != nil {
		return p.change(ctx, change)
	}
	return nil
}
