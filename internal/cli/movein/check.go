package movein

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// check reads the project as a plan would, and adds the errors and the warnings.
func (r *resource) check(ctx context.Context) {
	if r.isNeedless() {
		return
	}
	for _, text := range changedByTerraform(r.arguments()) {
		r.refusef("Terraform would change the name %+q, which is not in Unicode's composed form. Rename it, and run this command again.", text)
	}

	for _, name := range slices.Sorted(maps.Keys(r.project.Exposed)) {
		r.refusef("the path of a mount has the variable %s, which seems to be a secret. If it is none, rename it, and run this command again.", name)
	}

	secrets := new(mask.Mask)
	loaded, err := r.load(secrets.In(ctx))
	if err != nil {
		for line := range strings.Lines(secrets.Message(err.Error())) {
			r.refusef("%s", strings.TrimSpace(line))
		}
		r.nameUnread()
		return
	}

	r.loaded = *loaded
	r.shortenImports()
	for _, note := range loaded.Notes {
		text := secrets.Message(note.String())
		switch {
		case slices.ContainsFunc(r.explained, func(other app.Warning) bool { return reflect.DeepEqual(note, other) }):
		case note.Kind == app.Always:
			r.todof("%s", text)
		default:
			r.notef("%s", text)
		}
	}
}

// nameUnread names the mounts of a project whose files are invalid.
func (r *resource) nameUnread() {
	if len(r.project.Services) > 0 {
		return
	}

	r.refusef("the files could not be read, so there is no resource. Correct them, and run this command again.")
	if len(r.project.WrittenMounts) > 0 {
		r.notef("Not taken along: %s", strings.Join(r.project.WrittenMounts, ", "))
	}
}

// load also gets a stack the env files that it shares with others. It may read a file outside its folders only if env_files has it.
func (r *resource) load(ctx context.Context) (*compose.Project, error) {
	if len(r.changes) > 0 {
		text, err := json.Marshal(r.changes)
		if err != nil {
			return nil, err
		}
		r.input.Contents = []string{string(text)}
	}

	loaded, refusal := compose.Load(ctx, r.input)
	if refusal == nil {
		return loaded, nil
	}

	anywhere := r.input
	anywhere.Root = r.project.input.Root
	wanted, err := compose.Load(ctx, anywhere)
	if err != nil {
		return nil, refusal
	}

	listed := r.input
	listed.EnvFiles = r.withSharedEnvFiles()
	loaded, err = compose.Load(ctx, listed)
	if err != nil || loaded.Digest != wanted.Digest {
		return nil, fmt.Errorf("%w\nOr run this command in a folder above these files, and keep main.tf there", refusal)
	}
	r.input = listed
	return loaded, nil
}

func (r *resource) withSharedEnvFiles() []string {
	own := r.input.EnvFiles
	if file := filepath.Join(r.project.folder(), ".env"); len(own) == 0 && isFile(file) {
		own = []string{file}
	}

	shared := slices.DeleteFunc(slices.Clone(r.project.EnvFiles), func(file string) bool {
		return !isFile(file) || slices.Contains(own, file) || within(realPath(file), r.project.folder())
	})
	return slices.Concat(shared, own)
}

// checkPorts names the ports that an earlier stack has too.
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

// services returns those that the configuration runs.
func (r *resource) services() []compose.Service {
	if len(r.refusals) > 0 {
		return nil
	}
	return r.loaded.Services
}
