package movein

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file validates a generated resource with the provider's own Compose loader, so that the errors and warnings of the first plan already appear
// as comments in the generated configuration.
//
// There are three kinds of comments: refusef adds an error, todof something that the user has to check, and notef mere information.

// validate loads the resource's Compose files as a plan would, and adds the errors and warnings as comments.
func (r *resource) validate(ctx context.Context) {
	if r.skipsAllServices() {
		return
	}
	for _, text := range stringsChangedByTerraform(r.arguments()) {
		r.refusef("Terraform would change the name %+q, which is not in Unicode's composed form. Rename it, and run this command again.", text)
	}

	secretsInMountPaths := r.project.Exposed // keyed by variable name
	for _, name := range slices.Sorted(maps.Keys(secretsInMountPaths)) {
		r.refusef("the path of a mount has the variable %s, which seems to be a secret. If it is none, rename it, and run this command again.", name)
	}

	secrets := new(mask.Mask) // the loader adds the secrets that it reads, so that they can be hidden in the comments
	loaded, err := r.load(secrets.In(ctx))
	if err != nil {
		for line := range strings.Lines(secrets.Message(err.Error())) {
			// A variable may decide where the data is, so it would be too late to set it in the resource.
			if cause, _, isUnset := strings.Cut(line, compose.UnsetAdvice); isUnset {
				line = cause + "Run this command again with --env-file and a file that sets it."
			}
			r.refusef("%s", strings.TrimSpace(line))
		}
		r.reportUnreadable()
		return
	}

	r.loaded = *loaded
	r.shortenImports() // writes import_from = "docker" wherever the provider would find the path by itself
	for _, note := range loaded.Notes {
		text := secrets.Message(note.String())
		switch {
		case slices.ContainsFunc(r.explainedWarnings, func(other app.Warning) bool { return reflect.DeepEqual(note, other) }): // already has a comment
		case note.Kind == app.ShownAlways: // every plan would repeat this warning
			r.todof("%s", text)
		default:
			r.notef("%s", text)
		}
	}
}

// reportUnreadable explains that there is no resource if the project's files couldn't be parsed, and lists the mounts that are left behind.
func (r *resource) reportUnreadable() {
	if wasParsed := len(r.project.Services) > 0; wasParsed {
		return
	}

	r.refusef("the files could not be read, so there is no resource. Correct them, and run this command again.")
	if len(r.project.WrittenMounts) > 0 {
		r.notef("Not taken along: %s", strings.Join(r.project.WrittenMounts, ", "))
	}
}

// load loads the project with the resource's arguments.
//
// The provider reads a file outside a stack's folders only if env_files lists it, so loading fails for a project that shares an env file with others.
// In that case, load adds the shared files to env_files, provided that the result is the same as with unrestricted access.
func (r *resource) load(ctx context.Context) (*compose.Project, error) {
	if len(r.composeOverride) > 0 {
		text, err := json.Marshal(r.composeOverride)
		if err != nil {
			return nil, err
		}
		r.input.Contents = []string{string(text)}
	}

	loaded, loadErr := compose.Load(ctx, r.input)
	if loadErr == nil {
		return loaded, nil
	}

	// Load without the restriction on folders. If that fails too, shared env files are not the cause.
	// r.input has the arguments of the generated resource, and r.project.input says how Docker has run the project.
	unrestricted := r.input
	unrestricted.Root = r.project.input.Root // the root of the file system
	wanted, err := compose.Load(ctx, unrestricted)
	if err != nil {
		return nil, loadErr
	}

	listed := r.input
	listed.EnvFiles = r.withSharedEnvFiles()
	loaded, err = compose.Load(ctx, listed)
	if err != nil || loaded.Digest != wanted.Digest {
		return nil, fmt.Errorf("%w\nOr run this command in a folder above these files, and keep main.tf there", loadErr)
	}
	r.input = listed
	return loaded, nil
}

// withSharedEnvFiles returns the services' env files that are outside the project's folder, followed by the project's own env files.
func (r *resource) withSharedEnvFiles() []string {
	own := r.project.ownEnvFiles()
	shared := slices.DeleteFunc(slices.Clone(r.project.EnvFiles), func(file string) bool {
		return !isFile(file) || slices.Contains(own, file) || within(realPath(file), r.project.folder())
	})
	return slices.Concat(shared, own)
}

// checkPorts adds a TODO for each port that an earlier stack also publishes.
func checkPorts(all []*resource) {
	for n, r := range all {
		for _, port := range r.ports() {
			at := slices.IndexFunc(all[:n], func(other *resource) bool { return slices.ContainsFunc(other.ports(), port.Overlaps) })
			if at >= 0 {
				r.todof("Stack %s also publishes %s port %d. Change one of the two.", all[at].input.Name, port.Protocol, port.Listen)
			}
		}
	}
}

func (r *resource) ports() (all []app.Published) {
	for _, s := range r.services() {
		all = append(all, s.App.Ports...)
	}
	return all
}

// services returns the services that the resource will run. A resource with errors runs none, because it is commented out.
func (r *resource) services() []compose.Service {
	if len(r.refusals) > 0 {
		return nil
	}
	return r.loaded.Services
}
