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

// wayBack has the edits that return to an entry of the history.
type wayBack struct {
	entry
	Owner string `json:"owner"`
	// Images has the images to put back, by service. For an App or an instance, the key is its name.
	Images map[string]string `json:"images"`
	Steps  []string          `json:"steps"`
}

func (s server) wayBack(ctx context.Context, name, chosen string) (wayBack, error) {
	p, err := s.readPast(ctx, name)
	if err != nil {
		return wayBack{}, err
	}
	e, err := p.find(chosen)
	if err != nil {
		return wayBack{}, err
	}
	then, err := p.appsOf(ctx, e)
	if err != nil {
		return wayBack{}, err
	}

	w := wayBack{entry: e, Owner: p.owner(), Images: map[string]string{}}
	if p.replicas[0].Tags.Restored == e.Name { // the argument acts only when it changes, and no old image may start before that
		w.addStep("Remove restore_point from the resource, and run `homelabops apply`. That line has acted once, and has to be absent for one apply.")
	}
	for _, r := range p.replicas.firstOfEach() {
		if at := slices.IndexFunc(then, func(a restore.App) bool { return a.Name == r.Tags.App }); at >= 0 {
			w.putBack(r, then[at], s.Remotes)
		}
	}
	for _, a := range then {
		if !a.Upstream && !slices.Contains(p.replicas.apps(), a.Name) {
			w.addStep("In the Compose file, add the service %s again, with `image: %s`.", strings.TrimPrefix(a.Name, p.owner()+"-"), a.Image)
		}
	}

	w.addStep("In the resource with name = %q, set `restore_point = %q`.", p.owner(), e.Name)
	w.addStep("Run `homelabops apply`.")
	return w, nil
}

// appsOf returns the Apps as they were at the time of an entry.
func (p past) appsOf(ctx context.Context, e entry) (all []restore.App, err error) {
	if e.point != nil {
		return e.point.Apps, nil
	}

	manifest, err := p.agents.Manifest(ctx, *e.snapshot)
	if err != nil {
		return nil, fmt.Errorf("could not read backup %s: %w", e.snapshot.ID, err)
	}
	for _, a := range manifest.Apps {
		all = append(all, restore.App{Name: a.Name, Image: a.Image, Version: a.Version, Upstream: a.Upstream != ""})
	}
	return all, nil
}

func (w *wayBack) addStep(format string, arguments ...any) {
	w.Steps = append(w.Steps, fmt.Sprintf(format, arguments...))
}

// putBack adds the steps that give a replica the image and the version that it had. A followed tag needs none: the return brings its build back.
func (w *wayBack) putBack(r replica, then restore.App, remotes map[string]plan.ImageRemote) {
	now, _ := r.image()
	switch service := r.service(); {
	case then.Image == "" && then.Version != r.Tags.Version: // an earlier provider has not recorded the image
		w.addStep("Give %s the image of version %s.", r.Tags.App, then.Version)
	case then.Image == "" || plan.SameImage(then.Image, now, remotes):
	case service != "":
		w.Images[service] = then.Image
		w.addStep("In the Compose file, give the service %s `image: %s`. It now has %s.", service, w.Images[service], now)
	default:
		w.Images[r.Tags.App] = then.Image
		w.addStep("In the resource with name = %q, set `image = %q`. It now has %q.", r.Tags.App, then.Image, now)
	}

	if written := r.following().version; written != "" && then.Version != "" && then.Version != r.Tags.Version {
		argument := "version"
		if r.service() != "" {
			argument = "overrides." + r.service() + ".version"
		}
		w.addStep("In the resource with name = %q, change %s from %q to %q.", r.owner(), argument, written, then.Version)
	}
}

func (w wayBack) print(out io.Writer) error {
	lines := []string{fmt.Sprintf("To return %s to its versions and data of %s:", w.Owner, backup.When(w.Time)), ""}
	for n, step := range w.Steps {
		lines = append(lines, fmt.Sprintf("%d. %s", n+1, step))
	}

	lines = append(lines, "", "What was written since then is lost to the application. The present data first becomes a restore point, so you can undo this.")
	if w.Caution != "" {
		lines = append(lines, paint(out, yellow, "CAUTION:")+" "+w.Name+" "+w.Caution+".")
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}
