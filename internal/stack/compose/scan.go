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

// scanner looks at each Compose file before compose-go does, which reads any path, expands any alias, and knows no line numbers.
type scanner struct {
	*source
	folder     string // of the first file: the base of relative paths
	variables  map[string]string
	marked     map[string]string // the same with pwdMark
	unsetInEnv []string          // the variables that env files ask for in vain
	places     map[string]string // "FILE:LINE" by a path such as "services.web.ports"
	values     []value
	seen       map[string]bool
	extended   []string // the files that only extends names
	notes      app.Warnings
}

// value is a scalar of a file.
type value struct {
	path        []string
	text, where string
}

// namesFile reports whether it is a path in include or extends.
func (v value) namesFile() bool {
	p := v.path
	return (len(p) >= 2 && p[0] == "include") || (len(p) == 4 && p[0] == "services" && p[2] == "extends" && p[3] == "file")
}

var yamlLine = regexp.MustCompile(`(?s)^yaml: (?:unmarshal errors:\s+)?line (\d+): (.*)`)

// pasted lists what copying from a web page or an editor's setting leaves in a file, and YAML's own errors don't name.
var pasted = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile("(?m)^```"), "has the backticks of a Markdown block. Remove it"},
	{regexp.MustCompile(`(?m)^ *\t[ \t]*[^\s#]`), "is indented with a tab. Use spaces"},
	{regexp.MustCompile(`(?m)^[^#\n]*\x{a0}`), "has a non-breaking space. Replace it with a normal one"},
}

func invalidYAML(file string, content []byte, err error) error {
	e := &Error{file, "invalid YAML: " + strings.TrimPrefix(err.Error(), "yaml: ")}
	if m := yamlLine.FindStringSubmatch(err.Error()); m != nil {
		e = &Error{file + ":" + m[1], "invalid YAML: " + m[2]}
	}
	for _, p := range pasted {
		if found := p.pattern.FindIndex(content); found != nil {
			e.Text += fmt.Sprintf(". Line %d %s", 1+bytes.Count(content[:found[0]], []byte("\n")), p.advice)
			break
		}
	}
	return e
}

// scan checks a file and the files that it names. folder is the base of its relative paths.
func (s *scanner) scan(file, folder string) ([]byte, error) {
	content, err := s.text(file)
	if err != nil || s.seen[file] {
		return content, err
	}
	s.seen[file] = true
	w := walk{scanner: s, file: s.shown(file)}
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
	s.values = append(s.values, w.values...)
	for _, v := range w.values {
		if err := s.follow(v, folder, w.values); err != nil {
			return nil, at(v.where, err)
		}
	}
	return content, nil
}

// at gives an error a place, unless it has one.
func at(where string, err error) error {
	if placed := (*Error)(nil); errors.As(err, &placed) {
		return err
	}
	return &Error{where, err.Error()}
}

// follow checks the file that a value names, if compose-go would read it by itself.
func (s *scanner) follow(v value, folder string, siblings []value) error {
	p := v.path
	if !v.namesFile() {
		return nil
	}
	name := s.fileName(v.text)
	if strings.Contains(name, "://") || strings.HasPrefix(name, "git@") {
		return fmt.Errorf("%s is a remote file, which the provider doesn't read. Download it, and write its path", name)
	}
	file := under(folder, name)
	base := filepath.Dir(file)
	switch {
	case p[0] != "include":
		if !s.seen[file] {
			s.extended = append(s.extended, file)
		}
		_, err := s.scan(file, base)
		return err
	case len(p) > 2 && p[2] == "project_directory":
		return s.allow(file)
	case len(p) > 2 && p[2] == "env_file":
		_, err := s.text(file)
		return err
	}
	if n := slices.IndexFunc(siblings, func(o value) bool { return slices.Equal(o.path, []string{"include", p[1], "project_directory"}) }); n >= 0 {
		base = under(folder, s.fileName(siblings[n].text))
	}
	s.extended = slices.DeleteFunc(s.extended, func(other string) bool { return other == file })
	if _, err := s.scan(file, base); err != nil {
		return err
	}
	if _, err := s.text(filepath.Join(base, ".env")); !errors.As(err, new(missingError)) {
		return err
	}
	return nil
}

func (s *scanner) lookUp(name string) (string, bool) {
	text, set := s.variables[name]
	return text, set
}

func (s *scanner) substituted(text string) string {
	text, _ = template.SubstituteWithOptions(text, s.lookUp, template.WithoutLogging) // compose-go reports the error
	return text
}

// fileName is substituted for a value that names a file.
func (s *scanner) fileName(text string) string {
	text, _ = template.SubstituteWithOptions(text, types.Mapping(s.marked).Resolve, template.WithoutLogging) // compose-go reports the error
	return strings.ReplaceAll(text, pwdMark, s.folder)
}

// declared returns the keys of a top-level section in all files.
func (s *scanner) declared(section string) []string {
	names := map[string]bool{}
	for _, v := range s.values {
		if len(v.path) > 1 && v.path[0] == section {
			names[v.path[1]] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// where returns the place of a path, or of the nearest key above it.
func (s *scanner) where(path string) string {
	for s.places[path] == "" && strings.Contains(path, ".") {
		path = path[:strings.LastIndex(path, ".")]
	}
	return s.places[path]
}

// walk visits the values of one file, with its aliases expanded.
type walk struct {
	*scanner
	file        string
	values      []value
	count, size int
}

func (w *walk) place(n *yaml.Node) string { return fmt.Sprintf("%s:%d", w.file, n.Line) }

func (w *walk) visit(n *yaml.Node, path []string, depth int) error {
	const deepest = 100
	w.count, w.size = w.count+1, w.size+len(n.Value)
	if w.count > MaxYAMLValues || w.size > MaxExpansion || depth > deepest {
		return &Error{w.place(n), fmt.Sprintf("with its aliases expanded, the file exceeds the limit of %d values, %d MiB and %d levels",
			MaxYAMLValues, MaxExpansion>>20, deepest)}
	}
	switch n.Kind {
	case yaml.AliasNode:
		return w.visit(n.Alias, path, depth+1)
	case yaml.ScalarNode:
		w.values = append(w.values, value{path, n.Value, w.place(n)})
	case yaml.MappingNode:
		return w.mapping(n, path, depth)
	}
	for i, item := range n.Content {
		here := path
		if n.Kind == yaml.SequenceNode {
			here = append(slices.Clip(path), fmt.Sprint(i))
			w.places[strings.Join(here, ".")] = w.place(item)
		}
		if err := w.visit(item, here, depth+1); err != nil {
			return err
		}
	}
	return nil
}

func (w *walk) mapping(n *yaml.Node, path []string, depth int) error {
	keys := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		here := path
		items := pair[1:]
		switch first, twice := keys[key.Value]; {
		case key.Kind != yaml.ScalarNode && key.Kind != yaml.AliasNode:
			return &Error{w.place(key), "a key must be a name. If this is a value with { or [, put it in quotes"}
		case twice:
			return &Error{w.place(key), fmt.Sprintf("the key %q is already in line %d. Remove one of the two", key.Value, first)}
		case key.Tag != "!!merge":
			here = append(slices.Clip(path), key.Value)
			w.places[strings.Join(here, ".")] = w.place(key)
		case pair[1].Kind == yaml.SequenceNode:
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
