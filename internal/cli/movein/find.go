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

// deepest is the number of levels below the home in which projects are found.
const deepest = 6

// standardNames lists the file names that Compose looks for, in its order.
var standardNames = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}

// home is the projects in and below a folder.
type home struct {
	comments
	projects []*project
}

func findHome(ctx context.Context, folder string, m machine) (h home, err error) {
	if _, err := os.ReadDir(folder); err != nil {
		return h, fmt.Errorf("could not read the folder %q: %w", folder, errors.Unwrap(err))
	}

	s := search{machine: m, top: realPath(folder), seen: map[string]bool{}}
	s.visit(ctx, s.top, deepest)
	if ctx.Err() != nil {
		return h, ctx.Err()
	}

	for _, p := range s.candidates {
		file := p.input.Files[0]
		switch why := s.whyNoProject(p, h.projects); {
		case slices.ContainsFunc(s.candidates, p.isPartOf):
		case why != "":
			h.todof("%s is left out, because %s.", file, why)
		default:
			h.projects = append(h.projects, p)
		}
	}
	if len(h.projects) == 0 {
		return h, fmt.Errorf("there is no Compose project in %q, or up to %d levels below it", folder, deepest)
	}

	for _, closed := range s.unreadable {
		if !slices.ContainsFunc(h.projects, func(p *project) bool { return p.mounts(closed) }) {
			h.todof("%s can't be read. If it has a project, run this command as its owner.", closed)
		}
	}
	for _, c := range m.containers {
		if !slices.ContainsFunc(h.projects, func(p *project) bool { return p.input.Name == c.label("project") }) {
			h.todof("Docker also has %s (from %s), which is left out with its data.", c.owner(), cmp.Or(c.label("project.config_files"), "`docker run`"))
		}
	}
	nameStacks(h.projects)
	return h, nil
}

// search finds all that may be a project.
type search struct {
	machine
	top        string
	seen       map[string]bool
	candidates []*project
	unreadable []string
}

var withoutProjects = regexp.MustCompile(`^(\..*|node_modules|overlay2|lost\+found|@eaDir|#recycle)$`)

func (s *search) visit(ctx context.Context, folder string, levels int) {
	if ctx.Err() != nil || levels < 0 || s.seen[realPath(folder)] {
		return
	}
	s.seen[realPath(folder)] = true

	entries, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrPermission) {
		s.unreadable = append(s.unreadable, folder)
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return withoutProjects.MatchString(e.Name()) })
	s.readFolder(ctx, folder, entries)

	for _, entry := range entries {
		below := filepath.Join(folder, entry.Name())
		switch {
		case entry.IsDir():
			s.visit(ctx, below, levels-1)
		case entry.Type() == fs.ModeSymlink && !within(realPath(below), s.top):
			s.visit(ctx, below, min(levels-1, 1)) // it may point to a whole disk
		}
	}
}

// readFolder adds the project that `docker compose` would start in a folder, and then one for each other Compose file.
func (s *search) readFolder(ctx context.Context, folder string, entries []fs.DirEntry) {
	env := filepath.Join(folder, ".env")
	if listed := compose.ListedFiles(env); len(listed) > 0 {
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

func (s *search) add(ctx context.Context, files []string, envFiles ...string) {
	if !slices.ContainsFunc(s.candidates, func(p *project) bool { return slices.Contains(p.input.Files, files[0]) }) {
		s.candidates = append(s.candidates, readProject(ctx, compose.Input{Files: files, EnvFiles: envFiles}, s.top, s.machine))
	}
}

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

// isComposeFile judges a file by its content.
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
	case !isValid:
		return likeCompose.Match(text), nil
	case strings.Contains(filepath.Base(file), "compose"):
		return len(document.Services)+len(document.Include) > 0, nil
	}

	includes := slices.ContainsFunc(document.Include, func(entry any) bool { return yamlName.MatchString(fmt.Sprint(entry)) })
	return includes || slices.ContainsFunc(slices.Collect(maps.Values(document.Services)), func(s service) bool { return s != service{} }), nil
}

// decodeTopKeys decodes only services and include, unless they are too large. The library compares each key of a mapping with each other.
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

func isHuge(n *yaml.Node) bool {
	return len(n.Content) > 4*compose.MaxDeclared || slices.ContainsFunc(n.Content, isHuge)
}

// isPartOf reports whether another project has the file among its own, includes it, or has it only to extend its services.
func (p *project) isPartOf(other *project) bool {
	file := p.input.Files[0]
	if len(p.containers) > 0 || slices.Contains(p.Files, other.input.Files[0]) {
		return false
	}
	if slices.Contains(other.Extended, file) {
		return !slices.Contains(standardNames, filepath.Base(file))
	}
	return slices.Contains(other.Files, file)
}

// whyNoProject returns why a candidate is left out; empty if it is not. earlier has the projects so far.
func (s *search) whyNoProject(p *project, earlier []*project) string {
	if len(p.containers) > 0 {
		return ""
	}

	for _, other := range s.candidates {
		runs := len(other.containers) > 0
		isDefault := slices.Contains(earlier, other) && other.isDefault()
		if (runs || isDefault) && p.isVariantOf(other) {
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
		if other.hasData(p.folder()) {
			return "it is in the data of " + other.input.Files[0] + ". If it is a project, run this command for its folder"
		}
	}
	return ""
}

// isUnusedPartOf reports whether another project includes a file in the same folder, or in several folders beside it. A file that
// `docker compose` finds by itself, and that is valid alone, is a project in any case.
func (p *project) isUnusedPartOf(other *project) bool {
	if p.folder() == other.folder() || (p.isDefault() && len(p.Services) > 0) {
		return false
	}

	var beside []string
	for _, file := range other.Files {
		isIncluded := !slices.Contains(other.input.Files, file) && !slices.Contains(other.Extended, file)
		if folder := filepath.Dir(file); isIncluded && filepath.Dir(folder) == filepath.Dir(p.folder()) {
			beside = addOnce(beside, folder)
		}
	}
	return len(beside) > 1 || slices.Contains(beside, p.folder())
}

func (p *project) isDefault() bool {
	return len(p.input.Files) > 1 || slices.Contains(standardNames, filepath.Base(p.input.Files[0]))
}

// isVariantOf reports whether Docker would take two candidates for one project, and a service of one would replace that of the other.
func (p *project) isVariantOf(other *project) bool {
	isSameProject := p.folder() == other.folder() && (p.Name == "" || p.Name == other.Name)
	return isSameProject && slices.ContainsFunc(p.Declared, func(name string) bool { return slices.Contains(other.Declared, name) })
}
