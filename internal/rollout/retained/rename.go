package retained

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file implements renamed_from, which transfers the data of a destroyed App or stack to a new name: its volumes, restore points, kept images
// and build history. Kept images are those that the destroy has left on the server. The build history records which image builds have run on the
// data. It is stored in a tag of each volume, and in an OutsideHistory for data outside managed volumes, such as server folders.

// Renaming describes the transfer of a destroyed App's or stack's data to a new name.
//
// The transfer first marks all volumes with the tag app.KeyRenaming, and removes these markers last. This lets the next apply continue after an
// interruption, and keeps any workload from starting on only part of the data.
type Renaming struct {
	From, To string
	IsStack  bool
	Pools    []string // the pools to search if the client can't list all pools

	newNames map[string]string // by old name, for the volumes that are renamed; set by renameData
}

// RenamingState describes the progress of a Renaming on the server.
type RenamingState struct {
	ToRename     []volume.Stored // volumes that still have the tags of the old name
	Renamed      []volume.Stored // volumes that have the new tags, but are still marked
	Conflicting  []volume.Stored // volumes that already belonged to the new name; if there are any, nothing is renamed
	NotRetained  []string        // volumes of the old name with retain = false, which are not renamed
	OldInstances []string        // instances that still exist under the old name

	SharedFolder string // the folder in shared storage that those instances use; empty for none
	HasHistory   bool   // the old name has an OutsideHistory, and the new name has none
	Obstacle     string // why the Renaming would fail; empty if it can proceed
}

// IsDue reports whether there is data to rename, and the new name has no volumes of its own.
func (s RenamingState) IsDue() bool {
	hasData := len(s.ToRename)+len(s.Renamed) > 0 || s.HasHistory
	return hasData && len(s.Conflicting) == 0
}

// ownsVolume reports whether the App or stack called name owns v. A stack's per-replica volume is tagged only with its App, "<stack>-<service>", so
// it is recognized by finding that service in the volume's history.
func (r Renaming) ownsVolume(name string, v volume.Stored) bool {
	owner := v.Config[app.KeyApp]
	if !r.IsStack {
		return owner == name
	}

	service, hasPrefix := strings.CutPrefix(owner, name+"-")
	isOwner := func(b plan.Build) bool {
		return b.Service != "" && normalizeService(b.Service) == normalizeService(service)
	}
	ofReplica := hasPrefix && slices.ContainsFunc(plan.ParseHistory(v.Config).Builds, isOwner)
	return v.Config[app.KeyStack] == name || ofReplica
}

// normalizeService reduces a service's name to the part that is preserved in the name of its App: the first 12 characters, in lower case and without
// punctuation.
func normalizeService(name string) string {
	return fmt.Sprintf("%.12s", strings.NewReplacer("-", "", "_", "", ".", "").Replace(strings.ToLower(name)))
}

// classify sorts the volumes of the old and the new name into a RenamingState.
func (r Renaming) classify(all []volume.Stored) (s RenamingState) {
	for _, v := range all {
		isOld := r.ownsVolume(r.From, v)
		switch {
		case isOld && !isRetained(v):
			s.NotRetained = append(s.NotRetained, v.Name)
		case isOld:
			s.ToRename = append(s.ToRename, v)
			s.Obstacle = cmp.Or(s.Obstacle, r.obstacle(v, all))
		case v.Config[app.KeyRenaming] == r.marker(v.Name):
			s.Renamed = append(s.Renamed, v)
		case r.ownsVolume(r.To, v):
			s.Conflicting = append(s.Conflicting, v)
		}
	}

	// Markers are removed one by one at the end. So while some renamed volumes are still marked, the unmarked volumes of the new name are no conflict:
	// they are renamed volumes whose markers an interrupted apply has already removed.
	if len(s.Renamed) > 0 {
		s.Conflicting = nil
	}
	return s
}

// obstacle returns the reason why a volume can't get its new name, or "" if it can.
func (r Renaming) obstacle(v volume.Stored, all []volume.Stored) string {
	name := r.nameFor(v)
	if marker := v.Config[app.KeyRenaming]; marker != "" && marker != r.marker(name) {
		return unfinishedRenameText(marker)
	}
	if len(name) > volume.MaxName {
		return fmt.Sprintf("the name of volume %s would have more than %d characters. Choose a shorter name", name, volume.MaxName)
	}
	if name != v.Name && slices.ContainsFunc(all, func(other volume.Stored) bool { return other.Name == name }) {
		return fmt.Sprintf("volume %s exists. Choose another name", name)
	}
	return ""
}

// marker returns the value of app.KeyRenaming for the volume whose new name is name.
func (r Renaming) marker(name string) string { return r.From + " " + r.To + " " + name }

// nameFor returns the new name of a volume, which it may already have.
func (r Renaming) nameFor(v volume.Stored) string {
	if v.Config[app.KeyRenaming] == r.marker(v.Name) {
		return v.Name
	}
	return r.withNewPrefix(v.Name)
}

// withNewPrefix replaces the old workload name at the start of name with the new one. Other names are returned unchanged.
func (r Renaming) withNewPrefix(name string) string {
	if rest, isOurs := strings.CutPrefix(name, r.From); isOurs {
		return r.To + rest
	}
	return name
}

// ReadRenaming reads the progress of a Renaming from the server, and checks for obstacles.
func (store Store) ReadRenaming(ctx context.Context, r Renaming) (RenamingState, error) {
	project, err := inventory.ReadProject(ctx, store.engine.Incus, inventory.NoStates)
	if err != nil {
		return RenamingState{}, err
	}
	all, err := store.engine.Volumes(r.Pools).Named(ctx, project.Pools(), volume.NamesOf(r.From, r.To))
	if err != nil {
		return RenamingState{}, err
	}

	s := r.classify(all)
	key := app.KeyApp // the tag with the name of the instance's App or stack
	if r.IsStack {
		key = app.KeyStack
	}
	for _, raw := range project.Instances {
		service, isService := strings.CutPrefix(raw.Config[app.KeyApp], r.To+"-")
		// An App named "<new name>-<service>" also conflicts, if the old stack has that service.
		hasNewName := raw.Config[key] == r.To || (r.IsStack && isService && len(project.OfApp(r.From+"-"+service)) > 0)
		switch {
		case raw.Config[key] == r.From:
			s.OldInstances = append(s.OldInstances, raw.Name)
			for _, folder := range launcher.SharedFoldersOf(raw.Config) {
				s.SharedFolder = path.Dir(folder)
			}
		case hasNewName, !r.IsStack && raw.Name == r.To:
			s.Obstacle = fmt.Sprintf("instance %s exists. Choose another name", raw.Name)
		case s.isMountedBy(raw) && !temporary.IsInstance(raw.Name):
			s.Obstacle = fmt.Sprintf("instance %s mounts a volume of %q. Remove that mount first", raw.Name, r.From)
		}
	}

	// The field Project of an OutsideHistory is empty if no history is stored.
	old, err := store.ReadOutsideHistory(ctx, Workload{Name: r.From, IsStack: r.IsStack})
	if err != nil || old.Project == "" {
		return s, err
	}
	present, err := store.ReadOutsideHistory(ctx, Workload{Name: r.To, IsStack: r.IsStack})
	s.HasHistory = present.Project == ""
	return s, err
}

// isMountedBy reports whether an instance mounts any volume that is still to be renamed.
func (s RenamingState) isMountedBy(raw incus.Instance) bool {
	for _, m := range inventory.MountsOf(raw.ExpandedDevices) {
		if slices.ContainsFunc(s.ToRename, func(v volume.Stored) bool { return v.Name == m.Volume && v.Pool == m.Pool }) {
			return true
		}
	}
	return false
}

// Rename carries out a Renaming, and reports whether there was anything to rename. It returns true with an error if it fails partway.
func (store Store) Rename(ctx context.Context, r Renaming) (bool, error) {
	s, err := store.ReadRenaming(ctx, r)
	if err != nil || !s.IsDue() {
		return false, err
	}
	if len(s.OldInstances) > 0 {
		s.Obstacle = fmt.Sprintf("%q still has instances. If the resource has create_before_destroy, remove that", r.From)
	}
	if s.Obstacle != "" {
		return false, inventory.Refusal("%s", s.Obstacle).Err
	}

	if err := store.renameData(ctx, r, s); err != nil {
		return true, err
	}
	// Finally, remove the markers.
	s, err = store.ReadRenaming(ctx, r)
	for _, v := range s.Renamed {
		err = errors.Join(err, store.engine.Volumes(nil).Tag(ctx, v, map[string]string{app.KeyRenaming: ""}))
	}
	return true, err
}

// renameData marks the volumes, transfers the restore points and other records, and then renames the volumes. It leaves the markers in place.
func (store Store) renameData(ctx context.Context, r Renaming, s RenamingState) error {
	volumes := store.engine.Volumes(r.Pools)
	names := map[string]string{}
	r.newNames = map[string]string{}
	for _, v := range s.Renamed {
		r.newNames[r.From+strings.TrimPrefix(v.Name, r.To)] = v.Name
	}
	for _, v := range s.ToRename {
		r.newNames[r.From+strings.TrimPrefix(r.nameFor(v), r.To)] = r.nameFor(v)
		names[v.Name] = r.nameFor(v)
		if err := volumes.Tag(ctx, v, map[string]string{app.KeyRenaming: r.marker(names[v.Name])}); err != nil {
			return err
		}
	}

	if err := store.engine.PointStore().RewriteFor(ctx, restore.NewName{From: r.From, To: r.To, IsStack: r.IsStack, Volumes: names}, s.ToRename); err != nil {
		return err
	}
	if err := store.renameRecords(ctx, r); err != nil {
		return err
	}
	for _, v := range s.ToRename {
		if err := volumes.Rename(ctx, v, names[v.Name], r.tagsOf(v)); err != nil {
			return fmt.Errorf("could not rename volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// tagsOf returns the tags to set on a renamed volume. It leaves app.KeyDockerName, the volume's name in Docker, unchanged, because the Compose files may
// still use that name.
func (r Renaming) tagsOf(v volume.Stored) map[string]string {
	return map[string]string{
		app.KeyRenaming: r.marker(r.nameFor(v)), app.KeyApp: r.withNewPrefix(v.Config[app.KeyApp]), app.KeyStack: r.withNewPrefix(v.Config[app.KeyStack]),
		app.KeyHistory: r.renameMounts(plan.ParseHistory(v.Config)).String(),
	}
}

// renameMounts changes the volume names in the mounts of h to the new names. It modifies h in place, and returns it.
func (r Renaming) renameMounts(h plan.History) plan.History {
	for _, b := range slices.Concat(h.Builds, h.Tried) {
		for at, source := range b.Mounts {
			b.Mounts[at] = cmp.Or(r.newNames[source], source) // an unrelated volume may begin with the old name too
		}
	}
	return h
}

// renameRecords transfers the kept images and the OutsideHistory to the new name.
func (store Store) renameRecords(ctx context.Context, r Renaming) error {
	from, to := Workload{Name: r.From, IsStack: r.IsStack}, Workload{Name: r.To, IsStack: r.IsStack}
	knowing, err := store.WithKeptImages(ctx, from)
	if err != nil {
		return err
	}
	if err := store.KeepImages(ctx, to, knowing.Images(nil).Kept); err != nil {
		return err
	}
	if err := On(knowing).ReleaseImages(ctx, from); err != nil {
		return err
	}

	old, err := store.ReadOutsideHistory(ctx, from)
	if err != nil || old.Project == "" { // no history is stored
		return err
	}
	present, err := store.ReadOutsideHistory(ctx, to)
	if err != nil {
		return err
	}
	return store.writeOutsideHistory(ctx, to, present, r.renameMounts(old.History))
}

// checkRenamed returns an error if any volume is part of an unfinished Renaming. No workload may start on such volumes, under either name.
func checkRenamed(volumes []volume.Stored) error {
	for _, v := range volumes {
		if marker := v.Config[app.KeyRenaming]; marker != "" {
			return inventory.Refusal("%s", unfinishedRenameText(marker)).Err
		}
	}
	return nil
}

// unfinishedRenameText returns the error message for a volume that has the given marker.
func unfinishedRenameText(marker string) string {
	from, rest, _ := strings.Cut(marker, " ")
	to, _, _ := strings.Cut(rest, " ")
	return fmt.Sprintf("an apply has not finished renaming its volumes. First apply with name = %q and renamed_from = %q", to, from)
}
