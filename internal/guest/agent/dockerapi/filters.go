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

// This file implements the query parameter "filters" of the Docker API, which is what `docker ps --filter KEY=VALUE` sends.

// filters maps each filter key in a request to its values.
type filters map[string][]string

// These limits bound the work for one request, because each value is tested against each container.
const (
	maxFilterValues  = 64
	maxPatternLength = 128
)

// parseFilters reads the filters of a request. It accepts both of Docker's encodings: {"label":["a"]} and {"label":{"a":true}}.
func parseFilters(r *http.Request) (filters, error) {
	text := []byte(r.URL.Query().Get("filters"))
	all := filters{}
	if len(text) > 0 && json.Unmarshal(text, &all) != nil {
		var sets map[string]map[string]bool
		if json.Unmarshal(text, &sets) != nil {
			return nil, httpError{http.StatusBadRequest, "invalid filter"}
		}
		for key, set := range sets {
			all[key] = slices.Collect(maps.Keys(set))
		}
	}

	if len(slices.Concat(slices.Collect(maps.Values(all))...)) > maxFilterValues {
		return nil, httpError{http.StatusBadRequest, fmt.Sprintf("invalid filter: it has more than %d values", maxFilterValues)}
	}
	return all, nil
}

// filterSet maps each supported filter key to a function that reports whether an item matches one value.
type filterSet[T any] map[string]func(subject T, value string) bool

// parse is like parseFilters, but rejects keys that the set doesn't support.
func (all filterSet[T]) parse(r *http.Request) (filters, error) {
	wanted, err := parseFilters(r)
	for key := range wanted {
		if all[key] == nil {
			known := strings.Join(slices.Sorted(maps.Keys(all)), ", ")
			return nil, httpError{http.StatusBadRequest, fmt.Sprintf("invalid filter %.40q: this socket knows %s", key, known)}
		}
	}
	return wanted, err
}

// matchAll reports whether an item passes all filters. For the key "label" it must match every value, and for any other key at least one. Unsupported
// keys are ignored.
func (all filterSet[T]) matchAll(subject T, wanted filters) bool {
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

// hasLabel reports whether labels match a filter of the form NAME or NAME=VALUE.
func hasLabel(labels map[string]string, filter string) bool {
	name, wanted, hasValue := strings.Cut(filter, "=")
	value, has := labels[name]
	return has && (!hasValue || value == wanted)
}

// matchesPattern reports whether text equals pattern, or matches it as a regular expression. A pattern that is too long or has counted repetitions is
// only compared literally, because it could take seconds to compile.
func matchesPattern(text, pattern string) bool {
	if text == pattern || len(pattern) > maxPatternLength || strings.Contains(pattern, "{") {
		return text == pattern
	}
	matched, _ := regexp.MatchString(pattern, text) // as in Docker, an invalid pattern matches nothing
	return matched
}

// queryBool interprets a boolean query parameter the way Docker does.
func queryBool(r *http.Request, name string) bool {
	return !slices.Contains([]string{"", "0", "no", "false", "none"}, strings.ToLower(strings.TrimSpace(r.URL.Query().Get(name))))
}
