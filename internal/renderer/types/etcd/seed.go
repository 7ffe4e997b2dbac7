package etcd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/certificate"
)

// This file implements backups, and the forming of a cluster on existing data: either the App's own volumes, or a restored backup. One member, the founder,
// starts a single-member cluster on that data, and the other members join it empty.

// Source implements renderer.Seeder, and describes how to back up etcd. Command tests whether a member is up to date enough to be backed up: it makes
// a linearizable read, to which a member responds only after it has applied all committed writes.
func (Renderer) Source(a renderer.App) renderer.Source {
	source := renderer.Source{
		Path: DataPath, Logs: "*/member/wal", Command: []string{"etcdctl", "endpoint", "health"},
		// With authentication, etcd checks the client's rights only after the member has caught up for the read.
		Passes: []string{"user name is empty", "Unable to fetch the alarm list"},
	}
	// etcdctl refuses a flag if the variable of the same name is set, so a variable of the App is overridden instead.
	set := func(flag, value string) {
		variable := "ETCDCTL_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
		if _, isSet := a.Environment[variable]; !isSet {
			source.Command = append(source.Command, "--"+flag+"="+value)
			return
		}
		if source.Environment == nil {
			source.Environment = map[string]string{}
		}
		source.Environment[variable] = value
	}

	set("endpoints", clientURL(a, "127.0.0.1"))
	if tls, ok := certificate.Given(a.Params); ok && a.Params.Bool("client_tls") {
		set("insecure-skip-tls-verify", "true") // the server's certificate doesn't cover 127.0.0.1
		set("cert", tls.CertificatePath())
		set("key", tls.KeyPath())
	}
	return source
}

// Found implements renderer.Seeder: it founds a cluster. If the volumes contain data, the member with the latest data becomes the founder, and the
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
	return compareData(ctx, c)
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

// latestData returns the data that has all acknowledged writes, or nil if no member has data.
func latestData(ctx context.Context, c renderer.Cluster) (*memberData, error) {
	var folders []dataFolder
	for _, peer := range c.Peers {
		found, err := findData(ctx, c.Machine, peer)
		if err != nil {
			return nil, err
		}
		folders = append(folders, found...)
	}
	if len(folders) == 0 {
		return nil, nil
	}

	var all []memberData
	for _, f := range folders {
		revision, err := f.revision(ctx)
		var log segment
		if err == nil && !c.Restored { // a restore takes only the database
			log, err = f.readLog(ctx)
		}
		if err != nil {
			return nil, errors.Join(err, fmt.Errorf("to continue with the data of the other replicas, delete the volume of replica %q", f.peer.Replica))
		}
		all = append(all, memberData{f, revision, log})
	}
	return new(latestOf(all)), nil
}

// memberData is a data folder, and how far its data goes.
type memberData struct {
	dataFolder
	dbRevision int64
	log        segment
}

// latestOf returns the data with the most recent log, because a database lags behind its log. Logs of different clusters can't be compared, so the
// revision chooses the cluster.
func latestOf(all []memberData) memberData {
	latest := slices.MaxFunc(all, func(a, b memberData) int { return cmp.Compare(a.dbRevision, b.dbRevision) })
	for _, other := range all {
		if other.log.cluster() == latest.log.cluster() && other.log.end().compare(latest.log.end()) > 0 {
			latest = other
		}
	}
	return latest
}

// startAlone starts a single-member cluster on the data in f.
//
// The App's own data is used in place, with force-new-cluster, so that etcd replays its write-ahead log. The database file alone would lack the last writes
// of a member that was killed. wal.go explains why the log is committed first.
//
// Data from a backup is restored into a new folder, and gets new cluster and member IDs from a random token. With the old IDs, a copy would take over the
// connections of the original cluster.
func (f memberData) startAlone(ctx context.Context, c renderer.Cluster) error {
	config := configure(c.App, f.peer.Instance, f.peer.Addresses[0])
	config = config.form(map[string]string{config.Name: config.AdvertisePeers})
	config.Token = restoredToken + rand.Text()

	if !c.Restored {
		if err := f.commitLog(ctx, f.log); err != nil {
			return err
		}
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
