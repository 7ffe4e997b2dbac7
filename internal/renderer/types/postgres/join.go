package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Join implements renderer.Clustered. It writes the instance's current address to startPath, which starts
// Patroni. The instance joins the existing cluster, or a new one if c.Forming is set.
func (r Renderer) Join(ctx context.Context, c renderer.Cluster) error {
	if !managed(c.App) || c.App.Alone {
		return nil
	}
	if err := r.join(ctx, c); err != nil {
		return fmt.Errorf("could not join %s to the cluster %s: %w", c.Self.Instance, scope(c.App), err)
	}
	return nil
}

func (r Renderer) join(ctx context.Context, c renderer.Cluster) error {
	if len(c.Self.Addresses) == 0 {
		return errors.New("the instance has no address yet")
	}
	start, err := file(startPath, startConfig(c.App, c.Self.Target))
	if err != nil {
		return err
	}
	self := inside{c.Machine, c.Self.Instance}
	has, err := self.read(ctx, startPath)
	if err != nil || has == start.Content {
		return err // already joined: writing startPath is the last step
	}
	if err := r.assignNamespace(ctx, c, self); err != nil {
		return err
	}
	if _, err := self.sh(ctx, "change the owner of "+secretsPath, `chown "$1:" "$2" && chmod 400 "$2"`, osUser, secretsPath); err != nil {
		return err
	}
	if c.Forming {
		if err := r.awaitFirstServer(ctx, c); err != nil {
			return err
		}
	}
	if err := r.checkPassword(ctx, c); err != nil {
		return err
	}
	if !c.Forming {
		if err := r.shareSettings(ctx, c); err != nil {
			return err
		}
	}
	if has == "" {
		dcs, err := self.read(ctx, dcsPath)
		if err != nil {
			return err
		}
		if err := self.write(ctx, renderer.File{Path: startedWithPath, Content: dcs}); err != nil {
			return err
		}
	}
	if err := self.write(ctx, start); err != nil || has == "" {
		return err
	}
	return within(c.App, c.Machine, c.Self.Instance).reload(ctx) // Patroni is already running with the old address
}

// assignNamespace writes clusterPath, which sets the prefix of the cluster's keys in etcd (Patroni's namespace). The prefix
// is random, so that clusters with the same name never share keys. Otherwise, a deleted cluster could block its successor,
// or the instance could join another App's cluster.
func (r Renderer) assignNamespace(ctx context.Context, c renderer.Cluster, self inside) error {
	text, err := self.read(ctx, clusterPath)
	if err != nil || text != "" {
		return err
	}
	for _, peer := range c.Running() {
		if text, err = (inside{c.Machine, peer.Instance}).read(ctx, clusterPath); err != nil {
			return err
		}
		if text != "" {
			return self.write(ctx, renderer.File{Path: clusterPath, Content: text})
		}
	}
	first := self
	switch {
	case c.Forming:
		// All instances join concurrently. They agree on a namespace by copying clusterPath from the first instance.
		first = inside{c.Machine, c.Running()[0].Instance}
	case r.Class(c.App) != app.ExclusiveHolder:
		return errors.New("no instance of the cluster is running: start one of the stopped instances")
	}
	made, err := marshal(clusterPath, object{"namespace": "/homelab-ops/" + strings.ToLower(rand.Text())[:16] + "/"})
	if err != nil {
		return err
	}
	// ln fails if the file already exists, so all callers get the namespace that was written first.
	const once = `mkdir -p "${1%/*}" && printf %s "$2" >"$1.$$" && { ln "$1.$$" "$1" 2>/dev/null; rm -f "$1.$$"; cat "$1"; }`
	text, err = first.sh(ctx, "write "+clusterPath, once, clusterPath, made)
	if err != nil {
		return err
	}
	if text == "" {
		return fmt.Errorf("%s in %s is empty", clusterPath, first.instance)
	}
	if first == self {
		return nil
	}
	return self.write(ctx, renderer.File{Path: clusterPath, Content: text})
}

// shareSettings updates the cluster-wide PostgreSQL settings before the new server starts. If there are no other servers,
// Promote updates them after the start.
func (r Renderer) shareSettings(ctx context.Context, c renderer.Cluster) error {
	others := targets(c.Peers, c.Self.Instance)
	if len(others) == 0 {
		return nil
	}
	_, p, err := askAny(ctx, c.App, c.Prober, others)
	if err != nil {
		return err
	}
	is, err := p.config(ctx)
	if err != nil {
		return err
	}
	if change := patch(is, object{"postgresql": object{"parameters": wantedShared(c.App)}}, shared); change != nil {
		return p.change(ctx, change)
	}
	return nil
}

const (
	// firstInterval and firstAttempts limit the wait for the first server, which may have to recover its data.
	firstInterval = time.Second
	firstAttempts = 600
)

// awaitFirstServer waits until the server chosen by r.first has bootstrapped the cluster; that server itself doesn't wait.
// The order matters if the volumes already hold data, because standbys overwrite their data with the leader's.
func (r Renderer) awaitFirstServer(ctx context.Context, c renderer.Cluster) error {
	first, err := r.first(ctx, c)
	if err != nil || first.Instance == c.Self.Instance {
		return err
	}
	p := patroniOf(c.App, c.Prober, first.Target)
	for range firstAttempts {
		var v view
		if v, err = p.cluster(ctx); err == nil {
			var leader member
			if leader, err = v.leader(); err == nil {
				if leader.State == "running" {
					return nil
				}
				err = fmt.Errorf("its state is %q", leader.State)
			}
		}
		if late := r.wait(ctx, firstInterval); late != nil {
			return fmt.Errorf("stopped waiting for %s to start the cluster: %w", first.Instance, errors.Join(late, err))
		}
	}
	return fmt.Errorf("%s has not started the cluster within %s: %w", first.Instance, firstAttempts*firstInterval, err)
}
