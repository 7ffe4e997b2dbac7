package compose

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// scanner checks each Compose file before compose-go reads it, because compose-go opens any path, expands YAML aliases without a limit, and reports
// no line numbers. The scanner also records every scalar value as it was written, and the location of every key.
type scanner struct {
	*source                         // reads the files, and enforces the allowed folders and the size limits
	projectFolder string            // folder of the first Compose file, which is the base for relative paths
	variables     map[string]string // the values for ${NAME} in the files

	// markedVariables is the copy of variables that compose-go gets. ${PWD} should mean the project's folder, but compose-go would resolve "." in an
	// included file against that file's own folder. So PWD is pwdMark here, a made-up absolute path that compose-go leaves alone and that is replaced later.
	markedVariables map[string]string

	unsetInEnv    []string          // variables that env files use, but that are not set
	locations     map[string]string // "FILE:LINE" for each key path, such as "services.web.ports"
	scalars       []scalar
	scannedFiles  map[string]bool // absolute paths of the Compose files that were scanned
	extendedFiles []string        // files that are only referenced by extends
	notes         app.Warnings
}

// scalar is a scalar YAML value in a Compose file, before variables are substituted.
type scalar struct {
	keyPath  []string // the keys and list indexes that lead to the value
	text     string
	location string // "FILE:LINE"
}

// isIncludeOrExtends reports whether the value is a path under include or extends.
func (v scalar) isIncludeOrExtends() bool {
	p := v.keyPath
	// include.N and anything below it, or services.NAME.extends.file
	return (len(p) >= 2 && p[0] == "include") || (len(p) == 4 && p[0] == "services" && p[2] == "extends" && p[3] == "file")
}

var yamlLine = regexp.MustCompile(`(?s)^yaml: (?:unmarshal errors:\s+)?line (\d+): (.*)`)

// pasteMistakes lists mistakes that come from copying out of a web page or from editor settings, and that the YAML parser's errors don't explain.
var pasteMistakes = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile("(?m)^```"), "has the backticks of a Markdown block. Remove it"},
	{regexp.MustCompile(`(?m)^ *\t[ \t]*[^\s#]`), "is indented with a tab. Use spaces"},
	{regexp.MustCompile(`(?m)^[^#\n]*\x{a0}`), "has a non-breaking space. Replace it with a normal one"},
}

// invalidYAML converts an error from the YAML parser into an *Error, with advice if the file contains one of pasteMistakes.
func invalidYAML(file string, content []byte, err error) error {
	e := &Error{file, "invalid YAML: " + strings.TrimPrefix(err.Error(), "yaml: ")}
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil {
		e = &Error{file + ":" + m[1], "invalid YAML: " + m[2]}
	}
	for _, p := range pasteMistakes {
		if found := p.pattern.FindIndex(content); found != nil {
			e.Text += fmt.Sprintf(". Line %d %s", 1+bytes.Count(content[:found[0]], []byte("\n")), p.advice)
			break
		}
	}
	return e
}

// scan checks a Compose file and the files that it includes or extends, and returns the file's content. folder is the base for its relative paths.
func (s *scanner) scan(file, folder string) ([]byte, error) {
	content, err := s.readText(file)
	if err != nil || s.scannedFiles[file] {
		return content, err
	}

	s.scannedFiles[file] = true
	w := yamlWalker{scanner: s, file: s.displayPath(file)}
	for decoder := yaml.NewDecoder(bytes.NewReader(content)); ; {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, invalidYAML(w.file, content, err)
		}
		if err := w.visit(&document, nil, 0); err != nil {
			return nil, err
		}
	}

	s.scalars = append(s.scalars, w.fileScalars...)
	for _, v := range w.fileScalars {
		if err := s.followReference(v, folder, w.fileScalars); err != nil {
			return nil, withLocation(v.location, err)
		}
	}
	return content, nil
}

// withLocation converts err into an *Error at the location where, unless err already wraps an *Error.
func withLocation(where string, err error) error {
	if placed := (*Error)(nil); errors.As(err, &placed) {
		return err
	}
	return &Error{where, err.Error()}
}

// followReference checks the file or folder that v refers to, if v is a path under include or extends. siblings holds all scalars of v's file.
func (s *scanner) followReference(v scalar, folder string, siblings []scalar) error {
	p := v.keyPath
	if !v.isIncludeOrExtends() {
		return nil
	}
	name := s.substituteFileName(v.text)
	if strings.Contains(name, "://") || strings.HasPrefix(name, "git@") {
		return fmt.Errorf("%s is a remote file, which the provider doesn't read. Download it, and write its path", name)
	}

	file := absPath(folder, name)
	base := filepath.Dir(file)
	switch {
	case p[0] != "include": // extends
		if !s.scannedFiles[file] {
			s.extendedFiles = append(s.extendedFiles, file)
		}
		_, err := s.scan(file, base)
		return err
	case len(p) > 2 && p[2] == "project_directory":
		return s.checkAllowed(file)
	case len(p) > 2 && p[2] == "env_file":
		_, err := s.readText(file)
		return err
	}

	// v names an included Compose file. Its relative paths and its optional .env are based on project_directory, if that is set.
	if n := slices.IndexFunc(siblings, func(o scalar) bool { return slices.Equal(o.keyPath, []string{"include", p[1], "project_directory"}) }); n >= 0 {
		base = absPath(folder, s.substituteFileName(siblings[n].text))
	}
	s.extendedFiles = slices.DeleteFunc(s.extendedFiles, func(other string) bool { return other == file })
	if _, err := s.scan(file, base); err != nil {
		return err
	}
	// Read the .env only to enforce the limits and the allowed folders before compose-go opens it.
	if _, err := s.readText(filepath.Join(base, ".env")); !errors.As(err, new(missingError)) {
		return err
	}
	return nil
}

func (s *scanner) lookUp(name string) (string, bool) {
	text, set := s.variables[name]
	return text, set
}

// substitute expands the variables in text.
func (s *scanner) substitute(text string) string {
	text, _ = template.SubstituteWithOptions(text, s.lookUp, template.WithoutLogging) // compose-go reports the error
	return text
}

// substituteFileName is like substitute, but expands ${PWD} to the absolute path of the project's folder.
func (s *scanner) substituteFileName(text string) string {
	text, _ = template.SubstituteWithOptions(text, types.Mapping(s.markedVariables).Resolve, template.WithoutLogging) // compose-go reports the error
	return strings.ReplaceAll(text, pwdMark, s.projectFolder)
}

// declaredNames returns the sorted keys that any file declares in a top-level section, such as "services".
func (s *scanner) declaredNames(section string) []string {
	names := map[string]bool{}
	for _, v := range s.scalars {
		if len(v.keyPath) > 1 && v.keyPath[0] == section {
			names[v.keyPath[1]] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// locate returns "FILE:LINE" for a key path, or for its nearest ancestor with a known location. It returns "" if there is none.
func (s *scanner) locate(path string) string {
	if inJobs, is := strings.CutPrefix(path, "jobs."); is {
		path = "services." + inJobs
	}
	for s.locations[path] == "" && strings.Contains(path, ".") {
		path = path[:strings.LastIndex(path, ".")]
	}
	return s.locations[path]
}

// yamlWalker visits the nodes of one file, following YAML aliases, and collects the scalars.
type yamlWalker struct {
	*scanner
	file        string
	fileScalars []scalar
	count, size int // nodes and bytes visited so far
}

func (w *yamlWalker) location(n *yaml.Node) string { return fmt.Sprintf("%s:%d", w.file, n.Line) }

// visit records the node n, which is at the given key path, and its descendants. It returns an error once the file exceeds a limit.
func (w *yamlWalker) visit(n *yaml.Node, path []string, depth int) error {
	const deepest = 100
	w.count, w.size = w.count+1, w.size+len(n.Value)
	if w.count > MaxYAMLValues || w.size > MaxExpansion || depth > deepest {
		return &Error{w.location(n), fmt.Sprintf("with its aliases expanded, the file exceeds the limit of %d values, %d MiB and %d levels",
			MaxYAMLValues, MaxExpansion>>20, deepest)}
	}

	switch n.Kind {
	case yaml.AliasNode:
		return w.visit(n.Alias, path, depth+1)
	case yaml.ScalarNode:
		w.fileScalars = append(w.fileScalars, scalar{path, n.Value, w.location(n)})
	case yaml.MappingNode:
		return w.visitMapping(n, path, depth)
	}

	for i, item := range n.Content {
		here := path
		if n.Kind == yaml.SequenceNode {
			here = append(slices.Clip(path), fmt.Sprint(i))
			w.locations[strings.Join(here, ".")] = w.location(item)
		}
		if err := w.visit(item, here, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// visitMapping visits the entries of a mapping, and rejects duplicate keys. The entries under a merge key (<<) count as entries of the mapping
// itself.
func (w *yamlWalker) visitMapping(n *yaml.Node, path []string, depth int) error {
	keys := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		here := path
		items := pair[1:]
		switch first, twice := keys[key.Value]; {
		case key.Kind != yaml.ScalarNode && key.Kind != yaml.AliasNode:
			return &Error{w.location(key), "a key must be a name. If this is a value with { or [, put it in quotes"}
		case twice:
			return &Error{w.location(key), fmt.Sprintf("the key %q is already in line %d. Remove one of the two", key.Value, first)}
		case key.Tag != "!!merge": // an ordinary key
			here = append(slices.Clip(path), key.Value)
			if slices.Equal(here, []string{"jobs"}) { // jobs become services; see jobs.go
				here[0] = "services"
			}
			w.locations[strings.Join(here, ".")] = w.location(key)
		case pair[1].Kind == yaml.SequenceNode: // a merge key with a list of mappings
			items = pair[1].Content
		}
		keys[key.Value], w.size = key.Line, w.size+len(key.Value)
		for _, item := range items {
			if err := w.visit(item, here, depth+1); err != nil {
				return err
			}
		}
	}
	return nil
}
