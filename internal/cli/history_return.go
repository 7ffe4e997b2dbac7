package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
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
}

// restoreInstructions returns the edits that return the workload called name to the history entry called chosen.
func (s server) restoreInstructions(ctx context.Context, name, chosen string) (restoreInstructions, error) {
	history, err := s.readHistory(ctx, name)
	if err != nil {
		return restoreInstructions{}, err
	}
	entry, err := history.findEntry(chosen)
	if err != nil {
		return restoreInstructions{}, err
	}
	pastApps, err := history.appsOf(ctx, entry)
	if err != nil {
		return restoreInstructions{}, err
	}

	result := restoreInstructions{historyEntry: entry, Owner: history.workloadName(), Images: map[string]string{}}

	// restore_point only takes effect when its value changes, so restoring the same entry again needs an apply without it. That apply must come
	// before the image edits, or an old image would start on the current data.
	if wasRestoredLast := history.replicas[0].Tags.Restored == entry.Name; wasRestoredLast {
		result.addStep("Remove restore_point from the resource, and run `homelabops apply`. That line has acted once, and has to be absent for one apply.")
	}

	// Revert the images of the existing services, then add the services that have been removed since. An upstream is not a service of this
	// workload, but a separate App that the workload depends on.
	for _, r := range history.replicas.onePerApp() {
		if at := slices.IndexFunc(pastApps, func(a restore.App) bool { return a.Name == r.Tags.App }); at >= 0 {
			result.addImageSteps(r, pastApps[at], s.Remotes)
		}
	}
	for _, a := range pastApps {
		if !a.Upstream && !slices.Contains(history.replicas.appNames(), a.Name) {
			result.addStep("In the Compose file, add the service %s again, with `image: %s`.", strings.TrimPrefix(a.Name, history.workloadName()+"-"), a.Image)
		}
	}

	result.addStep("In the resource with name = %q, set `restore_point = %q`.", history.workloadName(), entry.Name)
	result.addStep("Run `homelabops apply`.")
	return result, nil
}

// appsOf returns the workload's Apps, with their images and versions, as they were at the time of an entry.
func (p workloadHistory) appsOf(ctx context.Context, e historyEntry) (all []restore.App, err error) {
	if isRestorePoint := e.point != nil; isRestorePoint {
		return e.point.Apps, nil
	}

	manifest, err := p.backupAgents.Manifest(ctx, *e.snapshot)
	if err != nil {
		return nil, fmt.Errorf("could not read backup %s: %w", e.snapshot.ID, err)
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

	lines = append(lines, "", "Your other settings stay as they are now.")
	lines = append(lines, "What was written since then is lost to the application. The present data first becomes a restore point, so you can undo this.")
	if w.Caution != "" {
		lines = append(lines, colourize(out, yellow, "CAUTION:")+" "+w.Name+" "+w.Caution+".")
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}
