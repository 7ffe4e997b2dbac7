package traefik

import (
	_ "embed"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"
)

// This file loads the schema of Traefik's dynamic configuration from options.txt. Labels are validated against it, because the file provider ignores a
// whole file if it contains one unknown key or invalid value.

//go:embed options.txt
var optionsText string

// The wildcards in options.txt, which match any name and any list index.
const (
	anyName  = "*"
	anyIndex = "[]"
)

// option is a key in the schema. Its kind is "bool", "int", "duration", "switch" (a boolean that may have options of its own), "any" (arbitrary keys and
// values), or empty for text and for sections.
type option struct {
	name, kind string
	children   map[string]*option // keyed by lowercase name
}

// options returns the root of the schema. Each line of options.txt has a path, followed by the options below that path as NAME or NAME:KIND.
var options = sync.OnceValue(func() *option {
	root := &option{children: map[string]*option{}}
	for line := range strings.Lines(optionsText) {
		words := strings.Fields(line)
		if words[0] == "#" {
			continue
		}
		parent := root
		for name := range strings.SplitSeq(words[0], ".") {
			parent = parent.add(name)
		}
		for _, word := range words[1:] {
			name, kind, _ := strings.Cut(word, ":")
			o := parent.add(name)
			o.kind = kind
			if kind == "any" { // the options of a plugin
				free := o.add(anyName)
				free.kind = kind
				free.children = map[string]*option{anyName: free, anyIndex: free}
			}
		}
	}
	return root
})

// add returns the child with the given name, and creates it if necessary.
func (o *option) add(name string) *option {
	key := strings.ToLower(name)
	if o.children[key] == nil {
		o.children[key] = &option{name: name, children: map[string]*option{}}
	}
	return o.children[key]
}

// find returns the child option for one segment of a label's name, and the spelling to use for it in the file. The option is nil if it is unknown.
func (o *option) find(part string) (*option, string) {
	if isIndex(part) {
		return o.children[anyIndex], part
	}
	if free := o.children[anyName]; free != nil && part != "" {
		return free, part
	}
	if known := o.children[strings.ToLower(part)]; known != nil {
		return known, known.name
	}
	return nil, ""
}

func isIndex(part string) bool { return strings.HasPrefix(part, "[") }

// check returns an error if Traefik would not accept the value for this option.
func (o *option) check(value string) error {
	_, boolErr := strconv.ParseBool(value)
	_, numberErr := strconv.ParseInt(value, 10, 64)
	_, durationErr := time.ParseDuration(value)
	switch {
	case o.kind == "" && len(o.children) > 0:
		return errors.New("needs the name of an option at its end")
	case o.kind == "bool" && boolErr != nil:
		return errors.New("must be true or false")
	case o.kind == "int" && numberErr != nil:
		return errors.New("must be a number")
	case o.kind == "duration" && numberErr != nil && durationErr != nil:
		return errors.New("must be a duration such as 10s")
	case strings.Contains(value, "║"):
		return errors.New("has the character ║, at which the file provider splits a value. Remove it")
	}
	return nil
}
