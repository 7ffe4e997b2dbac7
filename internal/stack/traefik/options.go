package traefik

import (
	_ "embed"
	"errors"
	"strconv"
	"strings"
	"sync"
	"time"
)

//go:embed options.txt
var optionsText string

// The names that stand for others in options.txt.
const (
	anyName  = "*"
	anyIndex = "[]"
)

// option is a key of Traefik's dynamic configuration. The file provider drops a whole file for one key or value that it doesn't know.
type option struct {
	name, kind string
	below      map[string]*option // by their names in lower case
}

var options = sync.OnceValue(func() *option {
	root := &option{below: map[string]*option{}}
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
				free.below = map[string]*option{anyName: free, anyIndex: free}
			}
		}
	}
	return root
})

func (o *option) add(name string) *option {
	key := strings.ToLower(name)
	if o.below[key] == nil {
		o.below[key] = &option{name: name, below: map[string]*option{}}
	}
	return o.below[key]
}

// find returns the option for a part of a label, and its name in the file. The option is nil if there is none.
func (o *option) find(part string) (*option, string) {
	if isIndex(part) {
		return o.below[anyIndex], part
	}
	if free := o.below[anyName]; free != nil && part != "" {
		return free, part
	}
	if known := o.below[strings.ToLower(part)]; known != nil {
		return known, known.name
	}
	return nil, ""
}

func isIndex(part string) bool { return strings.HasPrefix(part, "[") }

// check returns an error if Traefik can't read a value.
func (o *option) check(value string) error {
	_, notBool := strconv.ParseBool(value)
	_, notNumber := strconv.ParseInt(value, 10, 64)
	_, notDuration := time.ParseDuration(value)
	switch {
	case o.kind == "" && len(o.below) > 0:
		return errors.New("needs the name of an option at its end")
	case o.kind == "bool" && notBool != nil:
		return errors.New("must be true or false")
	case o.kind == "int" && notNumber != nil:
		return errors.New("must be a number")
	case o.kind == "duration" && notNumber != nil && notDuration != nil:
		return errors.New("must be a duration such as 10s")
	case strings.Contains(value, "║"):
		return errors.New("has the character ║, at which the file provider splits a value. Remove it")
	}
	return nil
}
