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

// Source implements renderer.Seeder. Its command makes a linearizable read, which a member answers only after it has applied all writes.
func (Renderer) Source(a renderer.App) renderer.Source {
	command := []string{"etcdctl", "endpoint", "health", "--endpoints", clientURL(a, "127.0.0.1")}
	if tls, ok := certificate.Given(a.Params); ok && a.Params.Bool("client_tls") { // the certificate lacks the loopback address
		command = append(command, "--insecure-skip-tls-verify", "--cert", tls.CertificatePath(), "--key", tls.KeyPath())
	}
	return renderer.Source{Path: DataPath, Logs: "*/member/wal", Command: command}
}

// Found implements renderer.Seeder. If the volumes have data, the member with the latest revision starts a new cluster alone, and the others
// join it one after the other. Without data, Join forms the cluster.
func (r Renderer) Found(ctx context.Context, c renderer.Cluster) error {
	founder, err := startFounder(ctx, c)
	if err != nil || founder == nil {
		return err
	}

	c.Forming, c.Self = false, *founder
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

// startFounder returns the member that has started a cluster on existing data; nil if there is no data.
func startFounder(ctx context.Context, c renderer.Cluster) (*renderer.Peer, error) {
	begun := false
	for _, peer := range c.Peers {
		have, err := readConfiguration(ctx, c.Machine, peer.Instance)
		if err != nil {
			return nil, err
		}
		if have != nil && have.isRestored() {
			return &peer, start(ctx, c.Machine, peer.Instance)
		}
		begun = begun || have != nil
	}
	if begun { // an earlier apply has found no data
		return nil, nil
	}

	latest, err := latestData(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case latest == nil && c.Restored:
		return nil, fmt.Errorf("the restored volume has no data of etcd in %s. Check that the path of the volume is as at that time", DataPath)
	case latest == nil:
		return nil, nil
	}
	return &latest.peer, latest.startAlone(ctx, c)
}

// latestData returns the data with the highest revision; nil if no member has any.
func latestData(ctx context.Context, c renderer.Cluster) (*folder, error) {
	var all []folder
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

// startAlone starts a cluster of one member on the data.
//
// An App's own data continues in place, because etcd then replays its log. The database alone lacks the last writes of a member that was killed.
// Restored data gets new IDs from the random token: with its former ones, a copy would take over the connections of the original.
func (f folder) startAlone(ctx context.Context, c renderer.Cluster) error {
	config := configure(c.App, f.peer.Instance, f.peer.Addresses[0])
	config = config.form(map[string]string{config.Name: config.AdvertisePeers})
	config.Token = restoredToken + rand.Text()

	if !c.Restored {
		config.Data, config.Force = f.path, true
		return write(ctx, c.Machine, c.App, f.peer, config)
	}

	config.Data = f.successor().path
	if err := f.restore(ctx, config); err != nil {
		return err
	}
	return write(ctx, c.Machine, c.App, f.peer, config)
}

// addVoter makes c.Self a voter of a running cluster. It first deletes what the instance has of the former cluster.
func (r Renderer) addVoter(ctx context.Context, c renderer.Cluster) error {
	have, err := readConfiguration(ctx, c.Machine, c.Self.Instance)
	if err != nil {
		return err
	}
	if have == nil {
		if err := deleteData(ctx, c.Machine, c.Self); err != nil {
			return err
		}
	}

	if err := r.Join(ctx, c); err != nil {
		return err
	}
	return r.Promote(ctx, renderer.Handover{App: c.App, Green: c.Self.Target, Peers: c.Peers, Machine: c.Machine, Look: c.Look})
}
