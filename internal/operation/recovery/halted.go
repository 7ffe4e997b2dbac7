package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// HaltedPolicy is the backup policy of a group that is stopped by running = false. Normally a rollout stores the policy on the instances, where the backup
// agents read it. A stopped group has no rollout, so its instances get the policy in a separate tag, app.KeyHaltedBackup.
type HaltedPolicy struct {
	Policy
	Images map[string]string // the image of each App in the group as the user wrote it, keyed by App name
}

// ownsInstance reports whether an instance belongs to the group.
func (h HaltedPolicy) ownsInstance(raw incus.Instance) bool {
	_, listed := h.Images[raw.Config[app.KeyApp]]
	return listed
}

// Check returns an error if the agents could not back up the group. The remaining checks of Job.Check run when the group is started again.
func (h HaltedPolicy) Check(ctx context.Context, e *rollout.Engine, owner string) error {
	if h.To == "" { // the group has no backups
		return nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	own := project.Where(h.ownsInstance)
	if err != nil || len(own) == 0 {
		return err
	}

	for _, other := range append([]string{h.Project}, h.AlsoToProjects...) { // the projects of backup.to and backup.also_to
		if other != "" && other != e.Incus.Project() {
			return validationError("backup names a backup in project %q. Each project needs its own homelabops_backup", other)
		}
	}

	before := app.BackupOf(own[0].Config)
	for _, name := range h.Destinations() {
		agents, err := backup.AgentsIn(project, e.PointStore(), name)
		if err != nil {
			return err
		}
		if len(agents) == 0 && !slices.Contains(before.Destinations(), name) { // a missing agent is an error only for a new destination
			return validationError("this project has no homelabops_backup named %q. Refer to its id in backup", name)
		}
	}
	stackName := app.StackOf(own[0].Config) // empty for a single App
	if err := cmp.Or(h.checkNameConflict(project, owner, stackName), h.checkRepositories(project, before.Scope)); err != nil {
		return err
	}

	if wanted := h.WithShared(sharedFolderOf(own)); !reflect.DeepEqual(wanted, before.Backup) { // a stop alone is never refused
		return checkHaltedPlaces(ctx, e, wanted.Scope, own)
	}
	return nil
}

// checkHaltedPlaces refuses new backup settings that leave a place of the stopped instances undecided. A stopped stack can't adopt a folder.
func checkHaltedPlaces(ctx context.Context, e *rollout.Engine, scope app.Scope, own []incus.Instance) error {
	stackName, apps := app.StackOf(own[0].Config), []string{own[0].Config[app.KeyApp]}
	if stackName != "" {
		apps = nil
	}
	live, err := e.PointStore().ReadLive(ctx, stackName, apps...)
	if err != nil {
		return err
	}

	var questions []Question
	for _, p := range backup.Undecided(scope, placesOf(live)) {
		questions = append(questions, Question{Place: p, CanList: true})
	}
	if len(questions) > 0 {
		return validationError("%s\n\nOr change backup in the apply that starts it again", DescribeQuestions(questions))
	}
	return nil
}

// Apply stores the policy on each instance of the group whose current policy differs.
func (h HaltedPolicy) Apply(ctx context.Context, e *rollout.Engine) error {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	shared := sharedFolderOf(project.Where(h.ownsInstance)) // a stack's folder in shared storage, which its backups always include
	for _, raw := range project.Where(h.ownsInstance) {
		have := app.BackupOf(raw.Config)
		have.Image = cmp.Or(have.Image, h.Images[raw.Config[app.KeyApp]]) // an instance that had no backups has not recorded its image name
		want := app.BackupTag{Backup: h.WithShared(shared), Image: have.Image}.Text()
		if want != have.Text() {
			err = errors.Join(err, tagHalted(ctx, e, raw.Name, raw.Description, want))
		}
	}
	return err
}

// Warnings warns if backups of the stopped group will fail because an earlier apply was interrupted. It ignores a failure to read the server, because
// the first failed backup reports the problem too.
func (h HaltedPolicy) Warnings(ctx context.Context, e *rollout.Engine) app.Warnings {
	if h.To == "" {
		return nil
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil || !(restore.Live{Instances: project.Where(h.ownsInstance)}).MayBeMidUpdate() {
		return nil
	}
	return app.Warnings{{Title: "No backup until the next start", Text: "an earlier apply was interrupted, so the data may be between two " +
		"versions, and each backup fails. Apply once without running = false, and then stop it again."}}
}

// ClearHaltedPolicy removes app.KeyHaltedBackup from an App's instances. It is called after a successful rollout, which has stored the current policy in
// app.KeyBackup.
func ClearHaltedPolicy(ctx context.Context, e *rollout.Engine, a inventory.App) (err error) {
	for _, i := range a.Instances() {
		if i.Config[app.KeyHaltedBackup] != "" {
			err = errors.Join(err, tagHalted(ctx, e, i.Name, i.Description, ""))
		}
	}
	return err
}

// tagHalted sets app.KeyHaltedBackup on an instance. An empty value removes the tag.
func tagHalted(ctx context.Context, e *rollout.Engine, instance, description, value string) error {
	err := retry.WhileTemporary(ctx, e.Clock, func() error {
		return e.Instances().Tag(ctx, instance, description, map[string]string{app.KeyHaltedBackup: value})
	})
	if err != nil {
		return fmt.Errorf("could not change the backup of %s: %w", instance, err)
	}
	return nil
}
