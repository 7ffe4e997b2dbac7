package movein

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/loader"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// project is a Compose project as Docker runs it.
type project struct {
	compose.Inspection
	input      compose.Input // its name is that in Docker
	containers []container
	stack      string
}

func (p *project) folder() string { return filepath.Dir(p.input.Files[0]) }

// readProject completes an Input with what a shell and the options of `docker compose` would add. top is the folder of the home.
func readProject(ctx context.Context, in compose.Input, top string, m machine) *project {
	p := &project{input: in}
	p.input.Name = cmp.Or(loader.NormalizeProjectName(filepath.Base(p.folder())), "home")
	p.input.Root = filepath.VolumeName(top) + string(filepath.Separator)
	p.input.Variables = map[string]string{}
	p.findContainers(m.containers)
	p.Inspection = compose.Inspect(ctx, p.input)

	p.tryEnvFilesAbove(ctx, top)
	if slices.Equal(p.input.EnvFiles, []string{filepath.Join(p.folder(), ".env")}) {
		p.input.EnvFiles = nil
	}
	for name, value := range map[string]string{"HOME": m.user.HomeDir, "USER": m.user.Username} {
		if slices.Contains(p.Unset, name) || slices.Contains(p.Empty, name) {
			p.input.Variables[name] = value
		}
	}
	if profiles := p.startedProfiles(); len(profiles) > 0 {
		p.input.Variables["COMPOSE_PROFILES"] = strings.Join(slices.Concat(p.Profiles, profiles), ",")
	}
	if len(p.containers) == 0 {
		p.input.Name = cmp.Or(loader.NormalizeProjectName(p.Name), p.input.Name)
	}

	p.Inspection = compose.Inspect(ctx, p.input)
	return p
}

// findContainers takes those that were started from the project's first file, and the options of the newest one.
func (p *project) findContainers(all []container) {
	for _, c := range all {
		if files := c.files(); len(files) > 0 && realPath(files[0]) == realPath(p.input.Files[0]) {
			p.containers = append(p.containers, c)
		}
	}
	if len(p.containers) == 0 {
		return
	}

	newest := p.containers[0]
	isGone := func(file string) bool { return !isFile(file) }
	p.input.Name = newest.label("project")
	p.input.Files = slices.Concat(p.input.Files[:1], slices.DeleteFunc(newest.files()[1:], isGone))
	if files := slices.DeleteFunc(newest.paths("project.environment_file"), isGone); len(files) > 0 {
		p.input.EnvFiles = files
	}
}

// containerOf returns that of a service; the zero value for none.
func (p *project) containerOf(service string) container {
	for _, c := range p.containers {
		if c.label("project") == p.input.Name && c.label("service") == service {
			return c
		}
	}
	return container{}
}

// tryEnvFilesAbove takes each .env from the home down to the project, if they have variables that it lacks.
func (p *project) tryEnvFilesAbove(ctx context.Context, top string) {
	if len(p.Unset) == 0 || len(p.input.EnvFiles) > 0 {
		return
	}

	in := p.input
	for at, below := p.folder(), ""; within(at, top) && at != below; at, below = filepath.Dir(at), at {
		if file := filepath.Join(at, ".env"); isFile(file) {
			in.EnvFiles = slices.Insert(in.EnvFiles, 0, file)
		}
	}

	survey := compose.Inspect(ctx, in)
	if slices.ContainsFunc(p.Unset, func(name string) bool { return !slices.Contains(survey.Unset, name) }) {
		p.input = in
		p.Inspection = survey
	}
}

// startedProfiles returns the inactive profiles of which Docker has all services, as after `docker compose --profile`.
func (p *project) startedProfiles() (all []string) {
	var lacking []string
	for _, s := range p.Services {
		if p.containerOf(s.Name).ID == "" {
			lacking = append(lacking, s.NeedsProfile...)
		}
		all = append(all, s.NeedsProfile...)
	}

	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool { return slices.Contains(lacking, name) })
}

// moves reports whether the stack runs a service.
func moves(s compose.InspectedService) bool {
	return len(s.NeedsProfile) == 0 && s.Replicas > 0 && !compose.IncompatibilityOf(s.Image).IsNeedless
}

// mountedFolders returns those of the services that move.
func (p *project) mountedFolders() (all []string) {
	for _, s := range p.Services {
		for _, m := range s.Mounts {
			if m.Kind == compose.BindMount && moves(s) {
				all = append(all, absolute(p.folder(), m.Source))
			}
		}
	}
	return all
}

// mounts reports whether a path is in a mounted folder other than those above the project.
func (p *project) mounts(path string) bool {
	return slices.ContainsFunc(p.mountedFolders(), func(folder string) bool { return within(path, folder) && !within(p.folder(), folder) })
}

// hasData reports whether a path is in a mounted folder below that of the project.
func (p *project) hasData(path string) bool { return within(path, p.folder()) && p.mounts(path) }

var (
	notInName     = regexp.MustCompile(`[^a-z0-9]+`)
	notOfProjects = regexp.MustCompile(`(?i)(docker[-_])?compose|\.ya?ml$`)
)

// nameStacks gives each project its name in Docker if it can. Projects that share a folder and a name get those of their files.
func nameStacks(all []*project) {
	taken := map[string]bool{}
	for _, p := range all {
		wanted := p.input.Name
		isTwin := func(other *project) bool {
			return other != p && other.folder() == p.folder() && other.input.Name == p.input.Name
		}
		if slices.ContainsFunc(all, isTwin) {
			wanted = cmp.Or(notOfProjects.ReplaceAllString(filepath.Base(p.input.Files[0]), ""), wanted)
		}

		p.stack = stackName(wanted, "")
		for n := 2; taken[p.stack]; n++ {
			p.stack = stackName(wanted, fmt.Sprint("-", n))
		}
		taken[p.stack] = true
	}
}

func stackName(wanted, suffix string) string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(wanted), "-"), "-")
	if name == "" || name[0] < 'a' {
		name = "stack-" + name
	}
	return strings.TrimRight(name[:min(len(name), compose.MaxStackName-len(suffix))], "-") + suffix
}
