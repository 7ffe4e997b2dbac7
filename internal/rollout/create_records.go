package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
)

// recordsFor returns the files that the provider keeps in the new instance of a service: the list of its secrets, and the state of a job. It adds
// their tags to config, the instance's configuration.
func (r *run) recordsFor(ctx context.Context, rep *replica, config map[string]string) (files []renderer.File, err error) {
	if !r.want.App.IsService() {
		return nil, nil
	}

	spec := rep.want.Spec
	texts := slices.Concat(slices.Collect(maps.Values(spec.Hidden)), spec.Container.Command, spec.Container.Args)
	for key, value := range config {
		if strings.HasPrefix(key, "environment.") {
			texts = append(texts, value)
		}
	}
	for _, f := range spec.AllFiles() {
		texts = append(texts, f.Content)
	}
	config[app.KeySecrets], files = instance.ListSecrets(ctx, texts)
	if spec.Container.Options.Job == nil {
		return files, nil
	}

	config[launcher.PauseKey] = launcher.Pause{Since: r.Clock.Now()}.Text() // package operation resumes the job after the commit
	if rep.Current == nil || rep.Current.Unreachable() {
		return files, nil
	}
	state, err := jobs.StateFile(ctx, r.instances, rep.Current, *spec.Container.Options.Job)
	if err != nil {
		return nil, fmt.Errorf("could not read the runs of %s: %w", rep.Current.Name, err)
	}
	return append(files, state), nil
}
