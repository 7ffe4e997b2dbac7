package recovery

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// titles has a title for each notice of a recovery. Terraform shows only the first warning of each title, and an apply also prints the warnings of its
// plan. So each fact has a title of its own, and the apply has other titles than the plan.
type titles struct{ restore, empty, unmounted, upstream, newer, folder string }

var (
	inPlan = titles{
		restore: "Restore from a backup", empty: "Volume will start empty", unmounted: "Volume will not be mounted",
		upstream: "Upstream will not be restored", newer: "A newer backup exists", folder: "Folder will not be restored",
	}
	inApply = titles{
		restore: "Restored from a backup", empty: "Volume was not restored", unmounted: "Volume is not mounted",
		upstream: "Upstream was not restored", newer: "An older backup was restored", folder: folderNotRestored,
	}
)

// notices says what a backup gives a group, and what not.
func (s situation) notices(f *found, t titles) []inventory.Problem {
	var (
		others   []inventory.Problem
		replaced string
	)
	for _, w := range s.missing {
		if !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.is(v.Identity) }) {
			others = append(others, inventory.Warning(t.empty, "backup %s lacks volume %s, which starts empty", f.snapshot.ID, w.name))
		}
	}
	for _, v := range f.Volumes {
		holder, _ := f.App(v.Holder())
		comesBack := holder.Upstream == "" && !s.Excludes(v.Config[app.KeyVolume])
		if comesBack && !v.Unused && !isWanted(s.configured, v) {
			others = append(others, inventory.Warning(t.unmounted, "volume %s was in use at the time of backup %s, but the configuration no longer "+
				"has it. It comes back as a kept volume. Mount it, or delete it if you don't need its data", v.Name, f.snapshot.ID))
		}
	}
	for _, have := range s.fresh {
		if slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return v.Same(have.Identity()) }) {
			replaced += fmt.Sprintf(". That replaces volume %s of its upstream, which is kept under another name", have.Name)
		} else {
			others = append(others, inventory.Warning(t.upstream, "backup %s lacks volume %s of its upstream, which stays as it is", f.snapshot.ID, have.Name))
		}
	}
	for _, folder := range f.Folders {
		if !slices.Contains(s.Folders, folder.Path) {
			others = append(others, inventory.Warning(t.folder, "backup %s has folder %s, which is not in backup.folders", f.snapshot.ID, folder.Path))
		}
	}
	if newest := f.newest; newest.Time.After(f.snapshot.Time) { // the ID may be left from an earlier recovery
		others = append(others, inventory.Warning(t.newer, "it gets backup %s, but the newest is %s (%s, origin %s)",
			f.snapshot.ID, newest.ID, backup.When(newest.Time), newest.Origin))
	}
	return slices.Insert(others, 0, inventory.Warning(t.restore, "it starts with the data of %s%s%s", f, f.without(), replaced))
}

// startsEmpty is the notice for None.
func (s situation) startsEmpty() inventory.Problem {
	var volumes []string
	for _, w := range s.missing {
		volumes = append(volumes, w.name)
	}
	return inventory.Warning("Start without a backup", "backup.restore is %q, so nothing is restored into %s. Remove it afterwards",
		None, inventory.Joined(volumes))
}

// unchosen is the notice of a plan that can't ask the repository.
func unchosen(id string) inventory.Problem {
	return inventory.Warning("Backup is looked up during the apply", "it gets the data of the backup %q. The agent doesn't run yet, so only the apply "+
		"can name the ID and the date. To see them in a plan, first apply with -target for the homelabops_backup", id)
}

// withoutEffect returns a notice if backup.restore or backup.from has changed, and nothing is restored.
func (s situation) withoutEffect(before Policy) []inventory.Problem {
	changed := s.Restore != before.Restore || s.From != before.From
	if !changed || !s.Restores() || s.obstacle() == "" {
		return nil
	}
	advice := ""
	switch {
	case s.serves:
		advice = fmt.Sprintf(". To return to a backup, set restore_point = %q with its ID", app.BackupPoint("…"))
	case len(s.data) > 0:
		advice = ". To restore the backup instead, first rename or delete them"
	}
	return []inventory.Problem{inventory.Warning("Nothing is restored", "backup.restore = %q has no effect, because %s%s", s.Restore, s.obstacle(), advice)}
}
