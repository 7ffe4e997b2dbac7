package rollout

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

// This file builds the sentences in a failed rollout's error that tell the user which data the rollback has restored, which data it has not, and
// which other clients have lost writes as a result.

// dataTexts describes a rollback that has restored the group's restore point.
func (g *group) dataTexts(done restore.Outcome) (all []string) {
	// Don't list the Apps that have kept their instances and have no volumes, or whose root disks diskTexts describes.
	restored := slices.Clone(done.Restored)
	for _, r := range g.runs {
		isCoveredByDiskTexts := r.want.RootDisk != plan.LeaveDisk
		hasNoVolumeToList := len(r.want.App.Volumes) == 0 || isCoveredByDiskTexts
		if hasNoVolumeToList && !r.plan.Has(plan.Create, plan.Replace) {
			restored = slices.DeleteFunc(restored, func(name string) bool { return name == r.appName })
		}
	}

	subject := "The data"
	if outside := g.outsideData(); len(outside) > 0 {
		subject = notRestoredText(outside) + " The other data"
	}
	all = append(all, fmt.Sprintf("%s of %s is as it was before this apply.", subject, inventory.Joined(restored)))
	all = append(all, g.diskTexts(done.ResetDisks)...)
	if g.joint.failedDataPoint != "" {
		all = append(all, restore.KeptText(g.joint.failedDataPoint))
	}
	return all
}

// outsideData returns the names of the data that the group can write to, but that is not in its restore point: excluded volumes, the data of other
// stacks, shared storage, and disks given as devices.
func (g *group) outsideData() []string {
	outside := slices.Clone(g.joint.ExcludedVolumes)
	for _, r := range g.runs {
		dataOfOtherStacks := r.want.Neighbours.Stores
		outside = slices.Concat(outside, dataOfOtherStacks, r.want.App.Container.Options.WrittenShares())
		for name, device := range r.want.App.Devices {
			if app.HasDataDisk(map[string]map[string]string{name: device}) {
				outside = append(outside, device["source"])
			}
		}
	}
	return outside
}

func notRestoredText(data []string) string {
	return fmt.Sprintf("The rollback has not restored %s, which the new version may have changed.", joinUnique(data))
}

// joinUnique sorts names, removes duplicates, and joins them for use in a sentence.
func joinUnique(names []string) string {
	return inventory.Joined(slices.Compact(slices.Sorted(slices.Values(names))))
}

// diskTexts describes the instances that were not replaced, but may have stored data from the new version on their root disks. reset names the
// instances whose disks the rollback has reset. The others were only restarted.
func (g *group) diskTexts(reset []string) (all []string) {
	var restarted []string
	for _, r := range g.runs {
		for _, i := range r.stayingInstances() {
			if r.want.RootDisk != plan.LeaveDisk && !slices.Contains(reset, i.Name) {
				restarted = append(restarted, i.Name)
			}
		}
	}

	if len(reset) > 0 {
		all = append(all, fmt.Sprintf("The rollback has reset %s to the files from before the update. Data that was only in memory is lost.",
			inventory.Joined(reset)))
	}
	if len(restarted) > 0 {
		all = append(all, fmt.Sprintf("The rollback has only restarted %s, which may still have data of the new version.", inventory.Joined(restarted)))
	}
	return all
}

// neighbourTexts describes how a rollback affects workloads outside the group. If data was restored, it names the clients whose writes are lost.
// Otherwise it names the data of other stacks that the new version may have changed.
func neighbourTexts(all []*rollback) []string {
	g := all[0].group
	hasRestoredAnyReplica := func(b *rollback) bool { return slices.ContainsFunc(b.undos, (*undo).hasRestoredVolumes) }
	if g.joint.dataRestored || slices.ContainsFunc(all, hasRestoredAnyReplica) {
		return g.lostWritesTexts()
	}

	var stores []string
	for _, r := range g.runs {
		stores = append(stores, r.want.Neighbours.Stores...)
	}
	hasRun := slices.ContainsFunc(g.newInstances(), func(n newInstance) bool { return n.rep.next.Started })
	if len(stores) == 0 || !hasRun {
		return nil
	}
	return []string{notRestoredText(stores)}
}

// hasRestoredVolumes reports whether the rollback of this replica has returned its volumes to their state before the update.
func (u *undo) hasRestoredVolumes() bool {
	wasStoppedForSnapshot := u.rep.Steps.Has(plan.SnapshotOld) && u.rep.requested.stop
	// The earlier data is back either from snapshots, or because the update has only run on copies of the volumes in another pool or on another node.
	return u.isOldResumed && wasStoppedForSnapshot && (len(u.rep.point.Volumes) > 0 || u.volumeSet.Moves())
}

// lostWritesTexts names the clients outside the group whose writes the rollback has discarded, if there are any.
func (g *group) lostWritesTexts() []string {
	mayHaveLetIn := func(r *run) bool {
		old := r.seen.First()
		canHold := old != nil && forecastOf(r).whyCannotHold(old) == ""
		wasHeld := canHold && !r.want.LetsClientsInEarly() && !slices.ContainsFunc(r.replicas, (*replica).isPromoted)
		return !r.want.ProtectsWrites() && !wasHeld
	}
	if !slices.ContainsFunc(g.runs, mayHaveLetIn) {
		return nil
	}

	var apps []Planned
	for _, r := range g.runs {
		apps = append(apps, Planned{Want: r.want, Seen: r.seen})
	}

	if writers := OtherWriters(apps); writers != "" {
		return []string{"The rollback has also undone anything that these clients have written during the update: " + writers + "."}
	}
	return nil
}

// OtherWriters returns a list, for use in a sentence, of the clients outside a group that can write to its data without a published port. It
// returns "" if there are none.
func OtherWriters(apps []Planned) string {
	var names, writers []string
	hasData := false
	for _, a := range apps {
		names = append(names, a.Want.App.Name)
		writers = append(writers, a.Want.Neighbours.Clients...)
		// A rollback restores volumes, the data of the upstreams with restore = true (Owned), and some root disks.
		hasData = hasData || len(a.Want.App.Volumes)+len(a.Want.App.Owned()) > 0 || a.Want.RootDisk != plan.LeaveDisk
	}
	if !hasData {
		return ""
	}

	// Add the Apps outside the group that depend on one of its Apps.
	isInGroup := func(name string) bool { return slices.Contains(names, name) }
	for _, raw := range apps[0].Seen.Project.Instances {
		name := raw.Config[app.KeyApp]
		dependencies := slices.Collect(maps.Values(app.Uses(raw.Config)))
		if !isInGroup(name) && slices.ContainsFunc(dependencies, isInGroup) {
			writers = append(writers, fmt.Sprintf("App %q", name))
		}
	}
	return joinUnique(writers)
}
