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

// This file reconstructs how a Compose project was started (its name, files, env files, variables and profiles), and chooses its stack name.

// project is a Compose project as Docker runs it.
type project struct {
	compose.Inspection               // what the project's files contain
	input              compose.Input // how the project was started; input.Name is its name in Docker
	containers         []container
	stackName          string // the name of the generated stack, set by nameStacks
}

func (p *project) folder() string { return filepath.Dir(p.input.Files[0]) }

// readProject reads the project whose files are given by the parameter in. It adds the settings that the user's shell and the options of
// `docker compose` would have supplied. top is the folder in which the search for projects began.
func readProject(ctx context.Context, in compose.Input, top string, m machine) *project {
	p := &project{input: in}
	p.input.Name = cmp.Or(loader.NormalizeProjectName(filepath.Base(p.folder())), "home")
	p.input.Root = filepath.VolumeName(top) + string(filepath.Separator) // like Docker, read files anywhere in the file system
	p.input.Variables = map[string]string{}
	p.findContainers(m.containers)
	if len(m.envFiles) > 0 {
		own := p.ownEnvFiles()
		shared := slices.DeleteFunc(slices.Clone(m.envFiles), func(file string) bool { return slices.Contains(own, file) })
		p.input.EnvFiles = slices.Concat(shared, own)
	}
	p.Inspection = compose.Inspect(ctx, p.input)

	// The first inspection shows which variables and profiles are missing. Fill them in, and then inspect again.
	p.tryEnvFilesAbove(ctx, top)
	if slices.Equal(p.input.EnvFiles, []string{filepath.Join(p.folder(), ".env")}) {
		p.input.EnvFiles = nil // that file is the default
	}
	for name, value := range map[string]string{"HOME": m.user.HomeDir, "USER": m.user.Username} {
		if slices.Contains(p.Unset, name) || slices.Contains(p.Empty, name) { // the files use the variable, but it has no value
			p.input.Variables[name] = value
		}
	}
	if profiles := p.startedProfiles(); len(profiles) > 0 {
		p.input.Variables["COMPOSE_PROFILES"] = strings.Join(slices.Concat(p.Profiles, profiles), ",")
	}
	if len(p.containers) == 0 { // without a name from Docker, the name that the files declare (p.Name) takes precedence over the folder's
		p.input.Name = cmp.Or(loader.NormalizeProjectName(p.Name), p.input.Name)
	}

	p.Inspection = compose.Inspect(ctx, p.input)
	return p
}

// ownEnvFiles returns the env files with which the project was started, or else its .env if it has one.
func (p *project) ownEnvFiles() []string {
	if file := filepath.Join(p.folder(), ".env"); len(p.input.EnvFiles) == 0 && isFile(file) {
		return []string{file}
	}
	return p.input.EnvFiles
}

// findContainers records the containers that were started from the project's first file. It takes the project's name, Compose files and env files
// from the labels of the newest one.
func (p *project) findContainers(all []container) {
	for _, c := range all {
		if files := c.composeFiles(); len(files) > 0 && realPath(files[0]) == realPath(p.input.Files[0]) {
			p.containers = append(p.containers, c)
		}
	}
	if len(p.containers) == 0 {
		return
	}

	newest := p.containers[0]
	isGone := func(file string) bool { return !isFile(file) }
	p.input.Name = newest.label("project")
	p.input.Files = slices.Concat(p.input.Files[:1], slices.DeleteFunc(newest.composeFiles()[1:], isGone))
	if files := slices.DeleteFunc(newest.pathsInLabel("project.environment_file"), isGone); len(files) > 0 {
		p.input.EnvFiles = files
	}
}

// containerOf returns the container of a service, or the zero value if there is none.
func (p *project) containerOf(service string) container {
	for _, c := range p.containers {
		if c.label("project") == p.input.Name && c.label("service") == service {
			return c
		}
	}
	return container{}
}

// tryEnvFilesAbove uses all .env files from top down to the project's folder, if they set a variable that is otherwise missing.
func (p *project) tryEnvFilesAbove(ctx context.Context, top string) {
	if len(p.Unset) == 0 || len(p.input.EnvFiles) > 0 {
		return
	}

	in := p.input
	for at, below := p.folder(), ""; within(at, top) && at != below; at, below = filepath.Dir(at), at { // at == below at the root
		if file := filepath.Join(at, ".env"); isFile(file) {
			in.EnvFiles = slices.Insert(in.EnvFiles, 0, file)
		}
	}

	inspection := compose.Inspect(ctx, in)
	if slices.ContainsFunc(p.Unset, func(name string) bool { return !slices.Contains(inspection.Unset, name) }) {
		p.input = in
		p.Inspection = inspection
	}
}

// startedProfiles returns the inactive profiles whose services all have containers, which suggests that the user passed --profile.
func (p *project) startedProfiles() (all []string) {
	var lacking []string // the profiles that have a service without a container
	for _, s := range p.Services {
		if p.containerOf(s.Name).ID == "" {
			lacking = append(lacking, s.NeedsProfile...)
		}
		all = append(all, s.NeedsProfile...)
	}

	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool { return slices.Contains(lacking, name) })
}

// isMigrated reports whether the stack will run a service. It won't if the service needs an inactive profile, has no replicas, or only manages Docker.
func isMigrated(s compose.InspectedService) bool {
	return len(s.NeedsProfile) == 0 && s.Replicas > 0 && !compose.IncompatibilityOf(s.Image).IsNeedless
}

// mountedFolders returns the absolute sources of the bind mounts of the migrated services.
func (p *project) mountedFolders() (all []string) {
	for _, s := range p.Services {
		for _, m := range s.Mounts {
			if m.Kind == compose.BindMount && isMigrated(s) {
				all = append(all, absolute(p.folder(), m.Source))
			}
		}
	}
	return all
}

// isInMountedFolder reports whether path is in a folder that the project mounts. Mounts that contain the project's own folder don't count.
func (p *project) isInMountedFolder(path string) bool {
	return slices.ContainsFunc(p.mountedFolders(), func(folder string) bool { return within(path, folder) && !within(p.folder(), folder) })
}

// isInDataFolder reports whether path is in a mounted folder below the project's folder.
func (p *project) isInDataFolder(path string) bool {
	return within(path, p.folder()) && p.isInMountedFolder(path)
}

var (
	invalidNameChars     = regexp.MustCompile(`[^a-z0-9]+`)
	genericFileNameParts = regexp.MustCompile(`(?i)(docker[-_])?compose|\.ya?ml$`)
)

// nameStacks gives each project a unique stack name, based on its name in Docker. Projects that share both a folder and a name are named after their
// files instead.
func nameStacks(all []*project) {
	taken := map[string]bool{}
	for _, p := range all {
		wanted := p.input.Name
		isTwin := func(other *project) bool {
			return other != p && other.folder() == p.folder() && other.input.Name == p.input.Name
		}
		if slices.ContainsFunc(all, isTwin) {
			wanted = cmp.Or(genericFileNameParts.ReplaceAllString(filepath.Base(p.input.Files[0]), ""), wanted)
		}

		p.stackName = stackName(wanted, "")
		for n := 2; taken[p.stackName]; n++ {
			p.stackName = stackName(wanted, fmt.Sprint("-", n))
		}
		taken[p.stackName] = true
	}
}

// stackName converts wanted to a valid stack name that ends in suffix.
func stackName(wanted, suffix string) string {
	name := strings.Trim(invalidNameChars.ReplaceAllString(strings.ToLower(wanted), "-"), "-")
	if name == "" || name[0] < 'a' { // a name must not begin with a digit
		name = "stack-" + name
	}
	return strings.TrimRight(name[:min(len(name), compose.MaxStackName-len(suffix))], "-") + suffix
}
