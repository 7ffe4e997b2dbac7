package argument

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// pathStep matches one step (a name, an index or a quoted key) of a path such as params.frontends[0].port.
var pathStep = regexp.MustCompile(`^(?:\.?([A-Za-z0-9_-]+)|\[(\d+)\]|\[("(?:[^"\\]|\\.)*")\])`)

// mapArguments are the map arguments whose errors can point to a single entry.
var mapArguments = []string{"environment", "files", "limits", "config", "upstreams"}

// AddProblem records an error that a renderer reports.
func (r *Reader) AddProblem(p renderer.Problem) {
	detail := p.Detail
	root := RootOf(p.Path)
	at := path.Root(root)
	switch rest := strings.TrimPrefix(p.Path, root); {
	case rest == "":
	case slices.Contains(mapArguments, root):
		at = at.AtMapKey(entryOf(rest))
	default:
		// A Terraform path can't point into a dynamic value, so put the path in the message.
		detail = p.Path + ": " + detail
		if root == "health" {
			at, detail = nested(at, rest), p.Detail
		}
	}
	r.problems.AddAttributeError(at, p.Summary, detail)
}

// RootOf returns the first step of a renderer.Problem path, such as "params" for "params.frontends[0].port".
func RootOf(p string) string {
	if n := strings.IndexAny(p, ".["); n >= 0 {
		return p[:n]
	}
	return p
}

// entryOf extracts the map key from a path step of the form .KEY or ["key"].
func entryOf(rest string) string {
	if strings.HasPrefix(rest, "[") {
		if key, err := strconv.Unquote(strings.Trim(rest, "[]")); err == nil {
			return key
		}
	}
	return strings.TrimPrefix(rest, ".")
}

// nested appends steps such as ".http.port" to a Terraform path.
func nested(at path.Path, rest string) path.Path {
	for rest != "" {
		step := pathStep.FindStringSubmatch(rest)
		switch {
		case step == nil:
			return at
		case step[1] != "":
			at = at.AtName(step[1])
		case step[2] != "":
			n, _ := strconv.Atoi(step[2])
			at = at.AtListIndex(n)
		default:
			return at
		}
		rest = rest[len(step[0]):]
	}
	return at
}
