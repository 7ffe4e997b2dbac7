package etcd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// This file implements backups, and the forming of a cluster on existing data: either the App's own volumes, or a restored backup. One member, the founder,
// starts a single-member cluster on that data, and the other members join it empty.

// Source implements renderer.Seeder, and describes how to back up etcd. Command tests whether a member is up to date enough to be backed up: it makes
// a linearizable read, to which a member responds only after it has applied all committed writes.
func (Renderer) Source(a renderer.App) renderer.Source {
	command := []string{"etcdctl", "endpoint", "health", "--endpoints", clientURL(a, "127.0.0.1")}
	if tls, ok := certificate.Given(a.Params); ok && a.Params.Bool("client_tls") { // the server's certificate doesn't cover 127.0.0.1
		command = append(command, "--insecure-skip-tls-verify", "--cert", tls.CertificatePath(), "--key", tls.KeyPath())
	}
	return renderer.Source{Path: DataPath, Logs: "*/member/wal", Command: command}
}

// Found implements renderer.Seeder: it founds a cluster. If the volumes contain data, the member with the highest revision becomes the founder, and the
// others join one at a time. Without data, Found does nothing, and Join forms the cluster.
func (r Renderer) Found(ctx context.Context, c renderer.Cluster) error {
	founder, err := startFounder(ctx, c)
	if err != nil || founder == nil {
		return err
	}

	c.Forming, c.Self = false, *founder    // the cluster exists now; Self is the member on which Join acts
	if err := r.Join(ctx, c); err != nil { // corrects the founder's address, and turns off force-new-cluster
		return err
	}

	for _, peer := range c.Peers {
		if peer.Instance == founder.Instance {
			continue
		}
		c.Self = peer
		if err := r.addVoter(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// startFounder starts a single-member cluster on existing data, or resumes the founder of an interrupted apply. It returns the founder, or nil if there is
// no data.
func startFounder(ctx context.Context, c renderer.Cluster) (*renderer.Peer, error) {
	anyConfigured := false
	for _, peer := range c.Peers {
		config, err := readConfiguration(ctx, c.Machine, peer.Instance)
		if err != nil {
			return nil, err
		}
		if config != nil && config.isRestored() { // its token shows that startAlone has configured it, so it is the founder
			return &peer, start(ctx, c.Machine, peer.Instance)
		}
		anyConfigured = anyConfigured || config != nil
	}
	if anyConfigured { // an earlier apply found no data, and has begun to form an empty cluster
		return nil, nil
	}

	latest, err := latestData(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case latest == nil && c.Restored: // the volumes come from a backup or a restore point, so they must have data
		return nil, fmt.Errorf("the restored volume has no data of etcd in %s. Check that the path of the volume is as at that time", DataPath)
	case latest == nil:
		return nil, nil
	}
	return &latest.peer, latest.startAlone(ctx, c)
}

// latestData returns the data folder with the highest revision, or nil if no member has data.
func latestData(ctx context.Context, c renderer.Cluster) (*dataFolder, error) {
	var all []dataFolder
	for _, peer := range c.Peers {
		found, err := findData(ctx, c.Machine, peer)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	if len(all) == 0 {
		return nil, nil
	}

	revisions := make([]int64, len(all))
	for n, f := range all {
		revision, err := f.revision(ctx)
		if err != nil {
			return nil, errors.Join(err, fmt.Errorf("to continue with the data of the other replicas, delete the volume of replica %q", f.peer.Replica))
		}
		revisions[n] = revision
	}
	return &all[slices.Index(revisions, slices.Max(revisions))], nil
}

// startAlone starts a single-member cluster on the data in f.
//
// The App's own data is used in place, with force-new-cluster, so that etcd replays its write-ahead log. The database file alone would lack the last writes
// of a member that was killed.
//
// Data from a backup is restored into a new folder, and gets new cluster and member IDs from a random token. With the old IDs, a copy would take over the
// connections of the original cluster.
func (f dataFolder) startAlone(ctx context.Context, c renderer.Cluster) error {
	config := configure(c.App, f.peer.Instance, f.peer.Addresses[0])
	config = config.form(map[string]string{config.Name: config.AdvertisePeers})
	config.Token = restoredToken + rand.Text()

	if !c.Restored {
		config.Data, config.Force = f.path, true
		return write(ctx, c.Machine, c.App, f.peer, config)
	}

	config.Data = f.restoreTarget().path
	if err := f.restore(ctx, config); err != nil {
		return err
	}
	return write(ctx, c.Machine, c.App, f.peer, config)
}

// addVoter adds c.Self to the running cluster as a voting member. Unless the instance has been configured already, it first deletes the instance's data
// from the former cluster.
func (r Renderer) addVoter(ctx context.Context, c renderer.Cluster) error {
	config, err := readConfiguration(ctx, c.Machine, c.Self.Instance)
	if err != nil {
		return err
	}
	if config == nil {
		if err := deleteData(ctx, c.Machine, c.Self); err != nil {
			return err
		}
	}

	if err := r.Join(ctx, c); err != nil {
		return err
	}
	// Promote gives the new member (Green) its vote.
	return r.Promote(ctx, renderer.Handover{App: c.App, Green: c.Self.Target, Peers: c.Peers, Machine: c.Machine, Look: c.Prober})
}
