package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file implements `homelabops history NAME ENTRY`. It restores nothing itself. It prints the configuration edits that make the next apply return
// the workload to the images and data of a restore point or backup.

// restoreInstructions lists the edits that restore an entry of the history, which is a restore point or a backup.
type restoreInstructions struct {
	historyEntry
	Owner string `json:"owner"`
	// Images holds the images that must be set again, keyed by service name, or by the name of the App or instance.
	Images map[string]string `json:"images"`
	Steps  []string          `json:"steps"`

	isGone bool // the workload has no instances
}

// restoreInstructions returns the edits that return the workload called name to the history entry called chosen.
func (s server) restoreInstructions(ctx context.Context, name, chosen string) (restoreInstructions, error) {
	history, err := s.readHistory(ctx, name)
	if err != nil {
		return restoreInstructions{}, err
	}
	entry, err := history.findEntry(chosen, s.Engine.Clock.Now())
	if err != nil {
		return restoreInstructions{}, err
	}
	result := restoreInstructions{historyEntry: entry, Owner: history.owner, Images: map[string]string{}, isGone: len(history.replicas) == 0}
	pastApps, err := result.readApps(ctx, history)
	if err != nil {
		return restoreInstructions{}, err
	}
	if result.isGone {
		err := result.addRecoverySteps(ctx, s, pastApps)
		return result, err
	}

	// restore_point only takes effect when its value changes, so restoring the same entry again needs an apply without it. That apply must come
	// before the image edits, or an old image would start on the current data.
	if wasRestoredLast := history.replicas[0].Tags.Restored == app.PointName(entry.Name); wasRestoredLast {
		result.addStep("Remove restore_point from the resource, and run `homelabops apply`. That line has acted once, and has to be absent for one apply.")
	}

	// Revert the images of the existing services, then add the services that have been removed since. An upstream is not a service of this
	// workload, but a separate App that the workload depends on.
	for _, r := range history.replicas.onePerApp() {
		if at := slices.IndexFunc(pastApps, func(a restore.App) bool { return a.Name == r.Tags.App }); at >= 0 {
			if entry.Kind == momentKind && opensData(r, pastApps[at].Version) { // the App may have had its present image at that moment
				continue
			}
			result.addImageSteps(r, pastApps[at], s.Remotes)
		}
	}
	for _, a := range pastApps {
		if !a.Upstream && !slices.Contains(history.replicas.appNames(), a.Name) {
			result.addStep("In the Compose file, add the service %s again, with `image: %s`.", strings.TrimPrefix(a.Name, history.owner+"-"), a.Image)
		}
	}

	result.addStep("In the resource with name = %q, set `restore_point = %q`.", history.owner, entry.Name)
	result.addStep("Run `homelabops apply`.")
	return result, nil
}

// opensData reports whether a replica of PostgreSQL has the same major version as the one that has written some data.
func opensData(r replica, dataVersion string) bool {
	step := version.CheckStep(version.PostgreSQL, dataVersion, r.Tags.Version)
	return step.Allowed && !step.Upgrade
}

// addRecoverySteps adds the steps that bring back a workload without instances. pastApps are the Apps in the chosen backup.
func (w *restoreInstructions) addRecoverySteps(ctx context.Context, s server, pastApps []restore.App) error {
	pastApps = slices.DeleteFunc(pastApps, func(a restore.App) bool { return a.Upstream })
	var names []string
	for _, a := range pastApps {
		names = append(names, a.Name)
	}
	left, err := s.Engine.PointStore().ReadStack(ctx, w.Owner, names)
	if err != nil {
		return fmt.Errorf("could not read the volumes of %s: %w", w.Owner, err)
	}

	// backup.restore never replaces a volume, except one that a failed recovery has left.
	if slices.ContainsFunc(left.Volumes, func(v volume.Stored) bool { return v.Config[app.KeyRestoring] == "" }) {
		w.addStep("Put the resource with name = %q back as it was, with its `backup`, and run `homelabops apply`. It starts on the volumes that it has left.",
			w.Owner)
		w.addStep("If you want the data of the backup instead, run `homelabops history %s %s` again.", w.Owner, w.Name)
		return nil
	}

	for _, a := range pastApps {
		if name := strings.TrimPrefix(a.Name, w.Owner+"-"); a.Image != "" {
			w.Images[name] = a.Image
			w.addStep("Check that %s has the image %s.", name, a.Image)
		}
	}
	w.addStep("In the resource with name = %q, set `restore = %q` in `backup`.", w.Owner, cmp.Or(app.BackupID(w.Name), w.Name))
	w.addStep("Run `homelabops apply`.")
	if w.Kind == momentKind {
		w.addStep("Remove that moment again, or the next recovery gets the same data.")
	} else {
		w.addStep("Remove that ID again, or the next recovery gets the same backup.")
	}
	return nil
}

// readApps returns the workload's Apps, with their images and versions, as they were at the time of the entry. For a backup, it also adds a caution if
// that lacks a folder that is backed up or undecided now.
func (w *restoreInstructions) readApps(ctx context.Context, history workloadHistory) (all []restore.App, err error) {
	if isRestorePoint := w.point != nil; isRestorePoint {
		return w.point.Apps, nil
	}

	manifest, err := history.backups.Agents.Manifest(ctx, *w.snapshot)
	if err != nil {
		return nil, fmt.Errorf("could not read backup %s: %w", w.snapshot.ID, err)
	}
	if lacking := manifest.Lacking(history.instances()); len(lacking) > 0 && w.Caution == "" {
		w.Caution = "lacks " + strings.Join(lacking, ", ")
	}
	for _, a := range manifest.Apps {
		all = append(all, restore.App{Name: a.Name, Image: a.Image, Version: a.Version, Upstream: a.Upstream != ""})
	}
	return all, nil
}

func (w *restoreInstructions) addStep(format string, arguments ...any) {
	w.Steps = append(w.Steps, fmt.Sprintf(format, arguments...))
}

// addImageSteps adds the steps that set a replica's image and version back to their values in pastApp. No step is needed for an unchanged tag that has
// moved to a newer build, because the restore brings back the old build.
func (w *restoreInstructions) addImageSteps(r replica, pastApp restore.App, remotes map[string]plan.ImageRemote) {
	currentImage, _ := r.image()
	currentVersion := r.Tags.Version
	switch service := r.service(); {
	case pastApp.Image == "" && pastApp.Version != currentVersion: // earlier provider releases didn't record the image
		w.addStep("Give %s the image of version %s.", r.Tags.App, pastApp.Version)
	case pastApp.Image == "" || plan.SameImage(pastApp.Image, currentImage, remotes): // nothing to edit
	case service != "":
		w.Images[service] = pastApp.Image
		w.addStep("In the Compose file, give the service %s `image: %s`. It now has %s.", service, w.Images[service], currentImage)
	default:
		w.Images[r.Tags.App] = pastApp.Image
		w.addStep("In the resource with name = %q, set `image = %q`. It now has %q.", r.Tags.App, pastApp.Image, currentImage)
	}

	// If the configuration states the version in an argument of its own, that argument must go back too.
	versionDiffers := pastApp.Version != "" && pastApp.Version != currentVersion
	if versionArgument := r.followSettings().versionArgument; versionArgument != "" && versionDiffers {
		argument := "version"
		if r.service() != "" {
			argument = "overrides." + r.service() + ".version"
		}
		w.addStep("In the resource with name = %q, change %s from %q to %q.", r.workloadName(), argument, versionArgument, pastApp.Version)
	}
}

func (w restoreInstructions) print(out io.Writer) error {
	lines := []string{fmt.Sprintf("To return %s to its versions and data of %s:", w.Owner, backup.When(w.Time)), ""}
	for n, step := range w.Steps {
		lines = append(lines, fmt.Sprintf("%d. %s", n+1, step))
	}

	if !w.isGone {
		lines = append(lines, "", "Your other settings stay as they are now.")
		lines = append(lines, "What was written since then is lost to the application. The present data first becomes a restore point, so you can undo this.")
	}
	if w.Kind == momentKind {
		lines = append(lines, "", fmt.Sprintf("To only look at that data, or to get one table back, run: homelabops open %s %s", w.Owner, w.Name))
	}
	if w.Caution != "" {
		lines = append(lines, colourize(out, yellow, "CAUTION:")+" "+w.Name+" "+w.Caution+".")
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}
