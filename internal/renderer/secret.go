package renderer

import (
	"maps"
	"slices"
)

// HasSecret reports whether the user has set a secret parameter. Such parameters must not be stored on instances.
func HasSecret(spec []Param, given map[string]any) bool {
	for _, p := range spec {
		value := given[p.Name]
		if value == nil {
			continue
		}
		if p.Secret {
			return true
		}
		if entries, ok := value.(map[string]any); ok && p.Kind == Named {
			value = slices.Collect(maps.Values(entries))
		}
		if fields, ok := value.(map[string]any); ok && HasSecret(p.Fields, fields) {
			return true
		}
		if items, ok := value.([]any); ok {
			for _, item := range items {
				if fields, ok := item.(map[string]any); ok && HasSecret(p.Fields, fields) {
					return true
				}
			}
		}
	}
	return false
}

func declaresSecret(spec []Param) bool {
	return slices.ContainsFunc(spec, func(p Param) bool { return p.Secret || declaresSecret(p.Fields) })
}
