package retained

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

// This file records which builds (exact versions of an image) have last run on a workload's data. Data outlives both the instances and Terraform's
// state, so the history is stored in a tag on the volumes; see plan.History. history_outside.go covers data that is not in managed volumes.
//
// A candidate is a new instance that has not yet been promoted to be its replica's active instance.

// Workload is an App or a stack with its instances.
type Workload struct {
	Name    string
	IsStack bool
	Apps    []inventory.App // for a stack, this includes the services that have no instances
	Pools   []string        // the pools to search if the client can't list all pools
	// SharesNetwork is set if a service shares a network with other stacks, one of which may host its database.
	SharesNetwork bool
	Folders       []plan.SharedFolder // the folders in shared storage that the current apply has used
	// ImageOf returns the name of an instance's image, or "" if the name is unknown.
	ImageOf func(*inventory.Instance) string
}

// activeInstances returns the active instance of each replica, ordered by App and then by replica. It skips unreachable instances.
func (w Workload) activeInstances() (all []*inventory.Instance) {
	for _, a := range w.Apps {
		for _, key := range a.Keys() {
			if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
				all = append(all, i)
			}
		}
	}
	return all
}

// writableCandidates returns the candidates to which clients can already write: those of a stack's service that has no active instance. The candidate
// of a standalone App doesn't count: it gets no clients, and its new volumes are deleted with it.
func (w Workload) writableCandidates() (all []*inventory.Instance) {
	for _, a := range w.Apps {
		for _, key := range a.Keys() {
			// a.First is nil if the App has no active instance.
			if i := a.Replicas[key].Candidate; w.IsStack && a.First() == nil && i != nil && !i.Unreachable() {
				all = append(all, i)
			}
		}
	}
	return all
}

// instancesOnData returns the instances that may have written to the workload's data.
func (w Workload) instancesOnData() []*inventory.Instance {
	return append(w.activeInstances(), w.writableCandidates()...)
}

// UpdateHistory returns h updated with the builds that run now. If the replicas of an App run different builds, the first replica wins,
// because it is recorded last. The builds of candidates are recorded separately, as only tried.
func (w Workload) UpdateHistory(h plan.History) plan.History {
	for _, i := range slices.Backward(w.activeInstances()) {
		h = h.With(plan.BuildOf(i, w.ImageOf(i)))
	}
	for _, i := range slices.Backward(w.writableCandidates()) {
		h = h.WithTried(i)
	}
	return h
}

// DataHistory records the builds that have run on the data of a workload.
type DataHistory struct {
	Volumes []volume.Stored // the managed volumes that hold the workload's current data
	// History combines the history stored on the volumes with the builds of the current instances.
	History plan.History
}

// ReadDataHistory reads a workload's volumes and their history. It returns an error if a rename of the volumes is unfinished.
func (store Store) ReadDataHistory(ctx context.Context, w Workload) (past DataHistory, err error) {
	past.Volumes, err = store.dataVolumes(ctx, w)
	past.History = w.UpdateHistory(volume.NewestHistory(past.Volumes))
	return past, cmp.Or(err, checkRenamed(past.Volumes))
}

// dataVolumes returns the managed volumes that hold the workload's current data.
func (store Store) dataVolumes(ctx context.Context, w Workload) ([]volume.Stored, error) {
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
	return store.engine.Volumes(nil).DataVolumes(ctx, pools, stack, names)
}

// RecordBuilds stores the builds that run now in the history of the workload's data. If complete is true, the workload has no services other than
// the running ones, and any other service in the history is marked as removed.
func (store Store) RecordBuilds(ctx context.Context, w Workload, complete bool) error {
	hasMounts := slices.ContainsFunc(w.instancesOnData(), func(i *inventory.Instance) bool { return len(i.Mounts) > 0 })
	if !hasMounts && !w.writesOutside(nil) { // the workload has no data, neither in volumes nor elsewhere
		return nil
	}

	volumes, err := store.dataVolumes(ctx, w)
	if err != nil {
		return err
	}
	outside, err := store.ReadOutsideHistory(ctx, w)
	if err != nil {
		return err
	}

	now := w.nextHistory(volume.NewestHistory(volumes).OrNewer(outside.History), complete)
	err = store.writeVolumeHistory(ctx, w, volumes, now)
	if w.writesOutside(volumes) {
		err = errors.Join(err, store.writeOutsideHistory(ctx, w, outside, now))
	}
	return err
}

// nextHistory returns before updated with the current builds and folders, and increments its serial number if anything has changed. If complete is
// true, services that don't run now are marked as removed.
func (w Workload) nextHistory(before plan.History, complete bool) plan.History {
	now := before
	if complete {
		now = now.AllRemoved()
	}
	now = w.UpdateHistory(now).WithFolders(w.Folders)

	if now.String() != before.String() {
		now.Serial++
	}
	return now
}

// writeVolumeHistory stores the history on each volume that one of the workload's instances mounts.
func (store Store) writeVolumeHistory(ctx context.Context, w Workload, volumes []volume.Stored, now plan.History) (err error) {
	instances := w.instancesOnData()
	for _, v := range volumes {
		index := slices.IndexFunc(instances, func(i *inventory.Instance) bool { return mountsVolume(i, v) })
		if index < 0 {
			continue
		}

		h := now
		if !w.IsStack { // the replicas of an App may run different builds
			h = plan.ParseHistory(v.Config).With(plan.BuildOf(instances[index], w.ImageOf(instances[index])))
			h.Serial = now.Serial
		}
		err = errors.Join(err, store.engine.Volumes(nil).Tag(ctx, v, map[string]string{app.KeyHistory: h.String()}))
	}
	return err
}

func mountsVolume(i *inventory.Instance, v volume.Stored) bool {
	for device, mounted := range i.Mounts {
		if mounted.Volume == v.Name && i.LocationOf(device) == v.Location {
			return true
		}
	}
	return false
}
