package rollout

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

// Renaming gives the data of a destroyed App or stack to another name. It first marks all volumes with app.KeyRenaming, and removes the
// marks last. So the next apply continues after a kill, and nothing starts on a part of the data.
type Renaming struct {
	From, To string
	IsStack  bool
	Pools    []string // to search if the client can't list all pools
}

// RenamingState describes how far a Renaming has come on the server.
type RenamingState struct {
	Volumes []volume.Stored // those that still have the tags of the old name
	Renamed []volume.Stored // those that have the new tags, and still their mark
	Rivals  []volume.Stored // those that the new name has had before
	Doomed  []string        // the volumes with retain = false
	Users   []string        // the instances of the old name

	Shared     string // the folder in shared storage that the instances of the old name use; empty for none
	HasHistory bool   // only the old name has one of its data outside volumes
	Obstacle   string // why the Renaming would fail; empty for none
}

// IsDue reports whether there is data to rename.
func (s RenamingState) IsDue() bool {
	hasData := len(s.Volumes)+len(s.Renamed) > 0 || s.HasHistory
	return hasData && len(s.Rivals) == 0
}

// holds reports whether a volume has data of the App or the stack with a name. That of a replica has the name of its App, but not of its stack.
func (r Renaming) holds(name string, v volume.Stored) bool {
	owner := v.Config[app.KeyApp]
	if !r.IsStack {
		return owner == name
	}

	service, hasPrefix := strings.CutPrefix(owner, name+"-")
	isOwner := func(b plan.Build) bool { return b.Service != "" && letters(b.Service) == letters(service) }
	ofReplica := hasPrefix && slices.ContainsFunc(plan.ParseHistory(v.Config).Builds, isOwner)
	return v.Config[app.KeyStack] == name || ofReplica
}

// letters returns what stays of a service's name in that of its App.
func letters(name string) string {
	return fmt.Sprintf("%.12s", strings.NewReplacer("-", "", "_", "", ".", "").Replace(strings.ToLower(name)))
}

// sort returns the state that the volumes of both names show.
func (r Renaming) sort(all []volume.Stored) (s RenamingState) {
	for _, v := range all {
		isOld := r.holds(r.From, v)
		switch {
		case isOld && !isRetained(v):
			s.Doomed = append(s.Doomed, v.Name)
		case isOld:
			s.Volumes = append(s.Volumes, v)
			s.Obstacle = cmp.Or(s.Obstacle, r.obstacle(v, all))
		case v.Config[app.KeyRenaming] == r.mark(v.Name):
			s.Renamed = append(s.Renamed, v)
		case r.holds(r.To, v):
			s.Rivals = append(s.Rivals, v)
		}
	}

	if len(s.Renamed) > 0 { // the others have just lost their marks
		s.Rivals = nil
	}
	return s
}

// obstacle returns why a volume can't get its new name; empty if it can.
func (r Renaming) obstacle(v volume.Stored, all []volume.Stored) string {
	name := r.nameFor(v)
	if mark := v.Config[app.KeyRenaming]; mark != "" && mark != r.mark(name) {
		return unfinished(mark)
	}
	if len(name) > volume.MaxName {
		return fmt.Sprintf("the name of volume %s would have more than %d characters. Choose a shorter name", name, volume.MaxName)
	}
	if name != v.Name && slices.ContainsFunc(all, func(other volume.Stored) bool { return other.Name == name }) {
		return fmt.Sprintf("volume %s exists. Choose another name", name)
	}
	return ""
}

// mark returns app.KeyRenaming for the new name of a volume.
func (r Renaming) mark(name string) string { return r.From + " " + r.To + " " + name }

// nameFor returns the new name of a volume, which it may already have.
func (r Renaming) nameFor(v volume.Stored) string {
	if v.Config[app.KeyRenaming] == r.mark(v.Name) {
		return v.Name
	}
	return r.renamed(v.Name)
}

// renamed returns the new name of something whose name begins with that of the workload.
func (r Renaming) renamed(name string) string {
	if rest, isOurs := strings.CutPrefix(name, r.From); isOurs {
		return r.To + rest
	}
	return name
}

// ReadRenaming returns the state of a Renaming.
func (e *Engine) ReadRenaming(ctx context.Context, r Renaming) (RenamingState, error) {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return RenamingState{}, err
	}
	all, err := e.Volumes(r.Pools).Named(ctx, project.Pools(), volume.NamesOf(r.From, r.To))
	if err != nil {
		return RenamingState{}, err
	}

	s := r.sort(all)
	key := app.KeyApp
	if r.IsStack {
		key = app.KeyStack
	}
	for _, raw := range project.Instances {
		service, isService := strings.CutPrefix(raw.Config[app.KeyApp], r.To+"-")
		hasNewName := raw.Config[key] == r.To || (r.IsStack && isService && len(project.OfApp(r.From+"-"+service)) > 0)
		switch {
		case raw.Config[key] == r.From:
			s.Users = append(s.Users, raw.Name)
			for _, folder := range launcher.SharedFoldersOf(raw.Config) {
				s.Shared = path.Dir(folder)
			}
		case hasNewName, !r.IsStack && raw.Name == r.To:
			s.Obstacle = fmt.Sprintf("instance %s exists. Choose another name", raw.Name)
		case s.isMountedBy(raw) && !temporary.IsInstance(raw.Name):
			s.Obstacle = fmt.Sprintf("instance %s mounts a volume of %q. Remove that mount first", raw.Name, r.From)
		}
	}

	old, err := e.ReadOutsideHistory(ctx, Workload{Name: r.From, IsStack: r.IsStack})
	if err != nil || old.Project == "" {
		return s, err
	}
	present, err := e.ReadOutsideHistory(ctx, Workload{Name: r.To, IsStack: r.IsStack})
	s.HasHistory = present.Project == ""
	return s, err
}

func (s RenamingState) isMountedBy(raw incus.Instance) bool {
	for _, m := range inventory.MountsOf(raw.ExpandedDevices) {
		if slices.ContainsFunc(s.Volumes, func(v volume.Stored) bool { return v.Name == m.Volume && v.Pool == m.Pool }) {
			return true
		}
	}
	return false
}

// Rename carries a Renaming out, and reports whether it was due.
func (e *Engine) Rename(ctx context.Context, r Renaming) (bool, error) {
	s, err := e.ReadRenaming(ctx, r)
	if err != nil || !s.IsDue() {
		return false, err
	}
	if len(s.Users) > 0 {
		s.Obstacle = fmt.Sprintf("%q still has instances. If the resource has create_before_destroy, remove that", r.From)
	}
	if s.Obstacle != "" {
		return false, inventory.Refusal("%s", s.Obstacle).Err
	}

	if err := e.renameData(ctx, r, s); err != nil {
		return true, err
	}
	s, err = e.ReadRenaming(ctx, r)
	for _, v := range s.Renamed {
		err = errors.Join(err, e.Volumes(nil).Tag(ctx, v, map[string]string{app.KeyRenaming: ""}))
	}
	return true, err
}

func (e *Engine) renameData(ctx context.Context, r Renaming, s RenamingState) error {
	store := e.Volumes(r.Pools)
	names := map[string]string{}
	for _, v := range s.Volumes {
		names[v.Name] = r.nameFor(v)
		if err := store.Tag(ctx, v, map[string]string{app.KeyRenaming: r.mark(names[v.Name])}); err != nil {
			return err
		}
	}

	if err := e.Points().RewriteFor(ctx, restore.NewName{From: r.From, To: r.To, IsStack: r.IsStack, Volumes: names}, s.Volumes); err != nil {
		return err
	}
	if err := e.renameRecords(ctx, r); err != nil {
		return err
	}
	for _, v := range s.Volumes {
		if err := store.Rename(ctx, v, names[v.Name], r.tagsOf(v)); err != nil {
			return fmt.Errorf("could not rename volume %s: %w", v.Name, err)
		}
	}
	return nil
}

// tagsOf returns the tags that a volume gets. It keeps app.KeyNamed, because the files may have that name.
func (r Renaming) tagsOf(v volume.Stored) map[string]string {
	return map[string]string{
		app.KeyRenaming: r.mark(r.nameFor(v)), app.KeyApp: r.renamed(v.Config[app.KeyApp]), app.KeyStack: r.renamed(v.Config[app.KeyStack]),
		app.KeyHistory: r.history(plan.ParseHistory(v.Config)).String(),
	}
}

func (r Renaming) history(h plan.History) plan.History {
	for _, b := range slices.Concat(h.Builds, h.Tried) {
		for at, source := range b.Mounts {
			b.Mounts[at] = r.renamed(source)
		}
	}
	return h
}

// renameRecords gives the new name the kept images, and the history of the data outside volumes.
func (e *Engine) renameRecords(ctx context.Context, r Renaming) error {
	from, to := Workload{Name: r.From, IsStack: r.IsStack}, Workload{Name: r.To, IsStack: r.IsStack}
	e, err := e.WithKeptImages(ctx, from)
	if err != nil {
		return err
	}
	if err := e.KeepImages(ctx, to, e.kept); err != nil {
		return err
	}
	if err := e.ReleaseImages(ctx, from); err != nil {
		return err
	}

	old, err := e.ReadOutsideHistory(ctx, from)
	if err != nil || old.Project == "" {
		return err
	}
	present, err := e.ReadOutsideHistory(ctx, to)
	if err != nil {
		return err
	}
	return e.noteOutside(ctx, to, present, r.history(old.History))
}

// checkRenamed refuses to start on the volumes of an unfinished Renaming, under either name.
func checkRenamed(volumes []volume.Stored) error {
	for _, v := range volumes {
		if mark := v.Config[app.KeyRenaming]; mark != "" {
			return inventory.Refusal("%s", unfinished(mark)).Err
		}
	}
	return nil
}

func unfinished(mark string) string {
	from, rest, _ := strings.Cut(mark, " ")
	to, _, _ := strings.Cut(rest, " ")
	return fmt.Sprintf("an apply has not finished renaming its volumes. First apply with name = %q and renamed_from = %q", to, from)
}
