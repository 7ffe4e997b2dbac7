package rollout

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Data outlives instances and state, so volumes record the builds that have last run on them; see plan.History.

// Workload is an App or a stack with its instances.
type Workload struct {
	Name    string
	IsStack bool
	Apps    []inventory.App // of a stack, also the services without instances
	Pools   []string        // to search if the client can't list all pools
	// SharesNetwork is set if a service is on a network of other stacks, which may have its database.
	SharesNetwork bool
	Folders       []plan.SharedFolder // those in shared storage that an apply has just used
	// ImageOf returns the name of an instance's image; empty if that is unknown.
	ImageOf func(*inventory.Instance) string
}

// serving returns the active instance of each replica that can be read, by App and then by replica.
func (w Workload) serving() (all []*inventory.Instance) {
	for _, a := range w.Apps {
		for _, key := range a.Keys() {
			if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
				all = append(all, i)
			}
		}
	}
	return all
}

// tried returns the candidates of the services that have no active instance. Clients can write to those. The candidate of an App gets no
// clients, and its new volumes are deleted with it.
func (w Workload) tried() (all []*inventory.Instance) {
	for _, a := range w.Apps {
		for _, key := range a.Keys() {
			if i := a.Replicas[key].Candidate; w.IsStack && a.First() == nil && i != nil && !i.Unreachable() {
				all = append(all, i)
			}
		}
	}
	return all
}

// onData returns the instances whose builds count.
func (w Workload) onData() []*inventory.Instance { return append(w.serving(), w.tried()...) }

// After returns a history with the builds that run now. The first replica of each App counts.
func (w Workload) After(h plan.History) plan.History {
	for _, i := range slices.Backward(w.serving()) {
		h = h.With(plan.BuildOf(i, w.ImageOf(i)))
	}
	for _, i := range slices.Backward(w.tried()) {
		h = h.WithTried(i)
	}
	return h
}

// DataHistory records the builds that have run on the data of a workload.
type DataHistory struct {
	Volumes []volume.Stored // the managed ones with its present data
	// History joins the histories of the volumes and of the present instances.
	History plan.History
}

// ReadDataHistory reads the volumes of a workload.
func (e *Engine) ReadDataHistory(ctx context.Context, w Workload) (past DataHistory, err error) {
	past.Volumes, err = e.dataOf(ctx, w)
	past.History = w.After(volume.NewestHistory(past.Volumes))
	return past, cmp.Or(err, checkRenamed(past.Volumes))
}

func (e *Engine) dataOf(ctx context.Context, w Workload) ([]volume.Stored, error) {
	var names []string
	pools := slices.Clone(w.Pools)
	for _, a := range w.Apps {
		names = append(names, a.Name)
		pools = append(pools, a.MountedPools()...)
	}

	stack := ""
	if w.IsStack {
		stack = w.Name
	}
	return e.Volumes(nil).WithData(ctx, pools, stack, names)
}

// RecordBuilds records what runs on the data of a workload. complete says that it has no other services than those that run.
func (e *Engine) RecordBuilds(ctx context.Context, w Workload, complete bool) error {
	hasMounts := slices.ContainsFunc(w.onData(), func(i *inventory.Instance) bool { return len(i.Mounts) > 0 })
	if !hasMounts && !w.writesOutside(nil) {
		return nil
	}

	volumes, err := e.dataOf(ctx, w)
	if err != nil {
		return err
	}
	outside, err := e.ReadOutsideHistory(ctx, w)
	if err != nil {
		return err
	}

	now := w.next(volume.NewestHistory(volumes).OrNewer(outside.History), complete)
	err = e.noteOnVolumes(ctx, w, volumes, now)
	if w.writesOutside(volumes) {
		err = errors.Join(err, e.noteOutside(ctx, w, outside, now))
	}
	return err
}

// rejectedTag returns app.KeyRejected for the new instance of a replica. Terraform's state has the rejection too, but loses it with the server.
func (r *run) rejectedTag(rep *replica) string {
	last := r.want.LastRan[rep.Replica.Key]
	if rep.Current != nil {
		last = plan.BuildOf(rep.Current, "")
	}

	switch {
	case last.Is(r.image.Fingerprint, r.image.Digest):
		return last.Rejected
	case r.plan.RestorePoint != "" && r.want.FollowTag:
		return last.Digest
	}
	return ""
}

// next returns the history that follows on another one. See RecordBuilds for complete.
func (w Workload) next(before plan.History, complete bool) plan.History {
	now := before
	if complete {
		now = now.AllRemoved()
	}
	now = w.After(now).WithFolders(w.Folders)

	if now.String() != before.String() {
		now.Serial++
	}
	return now
}

func (e *Engine) noteOnVolumes(ctx context.Context, w Workload, volumes []volume.Stored, now plan.History) (err error) {
	instances := w.onData()
	for _, v := range volumes {
		at := slices.IndexFunc(instances, func(i *inventory.Instance) bool { return mounts(i, v) })
		if at < 0 {
			continue
		}

		h := now
		if !w.IsStack { // the replicas of an App may run different builds
			h = plan.ParseHistory(v.Config).With(plan.BuildOf(instances[at], w.ImageOf(instances[at])))
			h.Serial = now.Serial
		}
		err = errors.Join(err, e.Volumes(nil).Tag(ctx, v, map[string]string{app.KeyHistory: h.String()}))
	}
	return err
}

func mounts(i *inventory.Instance, v volume.Stored) bool {
	for device, mounted := range i.Mounts {
		if mounted.Volume == v.Name && i.LocationOf(device) == v.Location {
			return true
		}
	}
	return false
}
