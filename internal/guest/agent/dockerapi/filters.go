package dockerapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// filters has the values of each key.
type filters map[string][]string

// The limits of a request's filters. Each value is tried on each container.
const (
	maxValues  = 64
	maxPattern = 128
)

// parseFilters reads both forms: {"label":["a"]} and {"label":{"a":true}}.
func parseFilters(r *http.Request) (filters, error) {
	text := []byte(r.URL.Query().Get("filters"))
	all := filters{}
	if len(text) > 0 && json.Unmarshal(text, &all) != nil {
		var sets map[string]map[string]bool
		if json.Unmarshal(text, &sets) != nil {
			return nil, refusal{http.StatusBadRequest, "invalid filter"}
		}
		for key, set := range sets {
			all[key] = slices.Collect(maps.Keys(set))
		}
	}

	if len(slices.Concat(slices.Collect(maps.Values(all))...)) > maxValues {
		return nil, refusal{http.StatusBadRequest, fmt.Sprintf("invalid filter: it has more than %d values", maxValues)}
	}
	return all, nil
}

// tests has the test for each key of a filter.
type tests[T any] map[string]func(subject T, value string) bool

// parse is parseFilters, but refuses a key without a test.
func (all tests[T]) parse(r *http.Request) (filters, error) {
	wanted, err := parseFilters(r)
	for key := range wanted {
		if all[key] == nil {
			known := strings.Join(slices.Sorted(maps.Keys(all)), ", ")
			return nil, refusal{http.StatusBadRequest, fmt.Sprintf("invalid filter %.40q: this socket knows %s", key, known)}
		}
	}
	return wanted, err
}

// pass reports whether a subject has all labels, and one value of each other key.
func (all tests[T]) pass(subject T, wanted filters) bool {
	for key, values := range wanted {
		test := all[key]
		if test == nil || len(values) == 0 {
			continue
		}

		failed := slices.DeleteFunc(slices.Clone(values), func(value string) bool { return test(subject, value) })
		if len(failed) == len(values) || (key == "label" && len(failed) > 0) {
			return false
		}
	}
	return true
}

// hasLabel takes NAME or NAME=VALUE.
func hasLabel(labels map[string]string, filter string) bool {
	name, wanted, hasValue := strings.Cut(filter, "=")
	value, has := labels[name]
	return has && (!hasValue || value == wanted)
}

// matches takes a text, or a regular expression without counted repeats, which could take seconds to compile.
func matches(text, pattern string) bool {
	if text == pattern || len(pattern) > maxPattern || strings.Contains(pattern, "{") {
		return text == pattern
	}
	matched, _ := regexp.MatchString(pattern, text) // as in Docker, an invalid one matches nothing
	return matched
}

// isTrue reads a parameter as Docker does.
func isTrue(r *http.Request, name string) bool {
	return !slices.Contains([]string{"", "0", "no", "false", "none"}, strings.ToLower(strings.TrimSpace(r.URL.Query().Get(name))))
}
