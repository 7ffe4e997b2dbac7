package movein

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file searches a folder tree for Compose projects. It first collects every Compose file as a candidate, and then drops the candidates that are
// not projects of their own: included files, variants such as compose.dev.yml, and files inside another project's data.
//
// A candidate has two lists of files: p.input.Files are those that it is started with (as with `docker compose -f`), and p.Files also has the files that
// these include or extend. p.containers are the containers that Docker has created from it.

// maxSearchDepth is the number of folder levels that are searched below the starting folder.
const maxSearchDepth = 6

// standardNames lists the file names that Compose looks for, in its order.
var standardNames = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// searchResult holds the projects that were found, and comments about anything that was left out.
type searchResult struct {
	comments
	projects []*project
}

// findProjects returns the Compose projects in and below folder, or an error if there are none.
func findProjects(ctx context.Context, folder string, m machine) (result searchResult, err error) {
	if _, err := os.ReadDir(folder); err != nil {
		return result, fmt.Errorf("could not read the folder %q: %w", folder, errors.Unwrap(err))
	}

	s := search{machine: m, startFolder: realPath(folder), seen: map[string]bool{}}
	s.visit(ctx, s.startFolder, maxSearchDepth)
	if ctx.Err() != nil {
		return result, ctx.Err()
	}

	for _, p := range s.candidates {
		file := p.input.Files[0]
		switch why := s.reasonToSkip(p, result.projects); {
		case slices.ContainsFunc(s.candidates, p.isPartOf): // migrated with the other project
		case why != "":
			result.todof("%s is left out, because %s.", file, why)
		default:
			result.projects = append(result.projects, p)
		}
	}
	if len(result.projects) == 0 {
		return result, fmt.Errorf("there is no Compose project in %q, or up to %d levels below it", folder, maxSearchDepth)
	}

	for _, unreadablePath := range s.unreadable {
		if !slices.ContainsFunc(result.projects, func(p *project) bool { return p.isInMountedFolder(unreadablePath) }) {
			result.todof("%s can't be read. If it has a project, run this command as its owner.", unreadablePath)
		}
	}
	for _, c := range m.containers {
		if !slices.ContainsFunc(result.projects, func(p *project) bool { return p.input.Name == c.label("project") }) {
			result.todof("Docker also has %s (from %s), which is left out with its data.",
				c.projectOrName(), cmp.Or(c.label("project.config_files"), "`docker run`"))
		}
	}
	nameStacks(result.projects)
	return result, nil
}

// search holds the state of the walk that collects candidate projects.
type search struct {
	machine
	startFolder string
	seen        map[string]bool
	candidates  []*project
	unreadable  []string
}

// skippedNames matches the files and folders that are not searched.
var skippedNames = regexp.MustCompile(`^(\..*|node_modules|overlay2|lost\+found|@eaDir|#recycle)$`)

// visit collects the candidates in folder, and in up to levels levels below it.
func (s *search) visit(ctx context.Context, folder string, levels int) {
	if ctx.Err() != nil || levels < 0 || s.seen[realPath(folder)] {
		return
	}
	s.seen[realPath(folder)] = true

	entries, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrPermission) {
		s.unreadable = append(s.unreadable, folder)
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return skippedNames.MatchString(e.Name()) })
	s.readFolder(ctx, folder, entries)

	for _, entry := range entries {
		below := filepath.Join(folder, entry.Name())
		switch {
		case entry.IsDir():
			s.visit(ctx, below, levels-1)
		case entry.Type() == fs.ModeSymlink && !within(realPath(below), s.startFolder):
			s.visit(ctx, below, min(levels-1, 1)) // stay shallow, because the link may point to a whole disk
		}
	}
}

// readFolder adds the project that `docker compose` would start in a folder, and then a candidate for each other Compose file.
func (s *search) readFolder(ctx context.Context, folder string, entries []fs.DirEntry) {
	env := filepath.Join(folder, ".env")
	if listed := compose.ListedFiles(env); len(listed) > 0 { // the files in its variable COMPOSE_FILE
		s.add(ctx, listed, env)
	}

	for _, name := range standardNames {
		if file := filepath.Join(folder, name); isFile(file) {
			s.add(ctx, withOverride(file))
		}
	}

	for _, entry := range entries {
		file := filepath.Join(folder, entry.Name())
		switch is, err := isComposeFile(file); {
		case errors.Is(err, fs.ErrPermission):
			s.unreadable = append(s.unreadable, file)
		case is:
			s.add(ctx, []string{file})
		}
	}
}

// add adds a candidate with the given Compose files, unless an earlier candidate already uses the first of them.
func (s *search) add(ctx context.Context, files []string, envFiles ...string) {
	if !slices.ContainsFunc(s.candidates, func(p *project) bool { return slices.Contains(p.input.Files, files[0]) }) {
		s.candidates = append(s.candidates, readProject(ctx, compose.Input{Files: files, EnvFiles: envFiles}, s.startFolder, s.machine))
	}
}

// withOverride returns file, followed by the override file that Compose would merge into it, if there is one.
func withOverride(file string) []string {
	for _, name := range compose.OverrideNames {
		if override := filepath.Join(filepath.Dir(file), name); isFile(override) {
			return []string{file, override}
		}
	}
	return []string{file}
}

var (
	yamlName    = regexp.MustCompile(`(?i)\.ya?ml$`)
	likeCompose = regexp.MustCompile(`(?ms)^\x{feff}?services:.*\bimage:`)
)

// isComposeFile reports whether a YAML file looks like a Compose file, judging mainly by its content.
func isComposeFile(file string) (bool, error) {
	if !yamlName.MatchString(file) {
		return false, nil
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || info.Size() > compose.MaxFileSize {
		return false, err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return false, err
	}

	type service struct{ Image, Build, Extends any }
	var document struct {
		Services map[string]service
		Include  []any
	}
	isValid := decodeTopKeys(text, &document) == nil
	switch {
	case !isValid: // fall back to a text search
		return likeCompose.Match(text), nil
	case strings.Contains(filepath.Base(file), "compose"):
		return len(document.Services)+len(document.Include) > 0, nil
	}

	// A file with any other name needs more evidence: it includes a YAML file, or one of its services has image, build or extends.
	includes := slices.ContainsFunc(document.Include, func(entry any) bool { return yamlName.MatchString(fmt.Sprint(entry)) })
	return includes || slices.ContainsFunc(slices.Collect(maps.Values(document.Services)), func(s service) bool { return s != service{} }), nil
}

// decodeTopKeys decodes only the top-level keys services and include, and fails if they are too large. Decoding an arbitrary file could take very
// long, because the YAML library compares every key of a mapping with every other key.
func decodeTopKeys(text []byte, into any) error {
	var file yaml.Node
	if err := yaml.Unmarshal(text, &file); err != nil || len(file.Content) == 0 {
		return err
	}

	top := file.Content[0]
	var kept []*yaml.Node
	for pair := range slices.Chunk(top.Content, 2) {
		if pair[0].Value == "services" || pair[0].Value == "include" {
			kept = append(kept, pair...)
		}
	}
	if top.Kind != yaml.MappingNode || slices.ContainsFunc(kept, isHuge) {
		return errors.New("it is no Compose file")
	}
	top.Content = kept
	return top.Decode(into)
}

// isHuge reports whether a YAML node, or any node below it, has too many children.
func isHuge(n *yaml.Node) bool {
	const maxChildren = 4 * compose.MaxDeclared // a mapping has two children per key, so this allows twice as many keys as a stack may have services
	return len(n.Content) > maxChildren || slices.ContainsFunc(n.Content, isHuge)
}

// isPartOf reports whether p's first file merely belongs to the project other, which lists it, includes it, or extends its services. That is never so
// if Docker has containers from the file, if p in turn reads the first file of other, or if the file is extended and has a standard name such as
// compose.yaml.
func (p *project) isPartOf(other *project) bool {
	file := p.input.Files[0]

	readsOther := slices.Contains(p.Files, other.input.Files[0])
	if len(p.containers) > 0 || readsOther {
		return false
	}
	if slices.Contains(other.Extended, file) {
		return !slices.Contains(standardNames, filepath.Base(file))
	}
	return slices.Contains(other.Files, file)
}

// reasonToSkip returns why a candidate is not treated as a project, or "" if it is a project. earlier holds the projects accepted so far.
func (s *search) reasonToSkip(p *project, earlier []*project) string {
	if len(p.containers) > 0 { // Docker has run it, so it is a project
		return ""
	}

	for _, other := range s.candidates {
		hasContainers := len(other.containers) > 0
		isDefault := slices.Contains(earlier, other) && other.isFoundByDefault()
		if (hasContainers || isDefault) && p.isVariantOf(other) {
			return fmt.Sprintf("%s has the same services. If you use it, name the project's files in COMPOSE_FILE in its .env, and run this command again",
				filepath.Base(other.input.Files[0]))
		}
	}

	for _, other := range s.candidates {
		if p.isUnusedPartOf(other) {
			return fmt.Sprintf("%s includes the files beside it, but not this one. If you use it, include it, and run this command again",
				other.input.Files[0])
		}
	}

	for _, other := range earlier {
		if other.isInDataFolder(p.folder()) {
			return "it is in the data of " + other.input.Files[0] + ". If it is a project, run this command for its folder"
		}
	}
	return ""
}

// isUnusedPartOf reports whether p looks like a fragment of the project other that is currently not included. That is so if other includes a file
// from p's folder, or files from several sibling folders. A file that `docker compose` finds by default and that is valid on its own is never such a
// fragment.
func (p *project) isUnusedPartOf(other *project) bool {
	if p.folder() == other.folder() || (p.isFoundByDefault() && len(p.Services) > 0) {
		return false
	}

	var beside []string // the folders of the included files that are p's folder or one of its siblings
	for _, file := range other.Files {
		isIncluded := !slices.Contains(other.input.Files, file) && !slices.Contains(other.Extended, file)
		if folder := filepath.Dir(file); isIncluded && filepath.Dir(folder) == filepath.Dir(p.folder()) {
			beside = addOnce(beside, folder)
		}
	}
	return len(beside) > 1 || slices.Contains(beside, p.folder())
}

// isFoundByDefault reports whether `docker compose` would find the project's files without the -f flag. A candidate has several files only if they come
// from COMPOSE_FILE, from an override file, or from the labels of its containers.
func (p *project) isFoundByDefault() bool {
	return len(p.input.Files) > 1 || slices.Contains(standardNames, filepath.Base(p.input.Files[0]))
}

// isVariantOf reports whether Docker would treat two candidates as the same project, and they declare a service with the same name.
func (p *project) isVariantOf(other *project) bool {
	isSameProject := p.folder() == other.folder() && (p.Name == "" || p.Name == other.Name)
	return isSameProject && slices.ContainsFunc(p.Declared, func(name string) bool { return slices.Contains(other.Declared, name) })
}
