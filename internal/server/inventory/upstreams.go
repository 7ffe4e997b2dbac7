package inventory

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Upstreams maps each of an instance's upstream names to that upstream's replicas. It is stored in the tag app.KeyUpstreams.
type Upstreams map[string]renderer.Upstream

// UpstreamsOf reads the upstreams that an instance uses; nil if the tag is missing.
func UpstreamsOf(config map[string]string) (Upstreams, error) {
	return ReadUpstreams(config, app.KeyUpstreams)
}

// ReadUpstreams reads upstreams from a tag.
func ReadUpstreams(config map[string]string, key string) (Upstreams, error) {
	text := app.InCurrentFormat(config)[key]
	if text == "" {
		return nil, nil
	}
	var u Upstreams
	if err := json.Unmarshal([]byte(text), &u); err != nil {
		return nil, fmt.Errorf("could not read %s: %w", key, err)
	}
	return u, nil
}

// Text returns u as JSON, as it is stored in a tag.
func (u Upstreams) Text() string {
	text, err := json.Marshal(u)
	if err != nil {
		panic(fmt.Sprintf("inventory: marshal upstreams: %v", err)) // strings can always be marshaled
	}
	return string(text)
}

// Contain reports whether an instance is a replica of any upstream.
func (u Upstreams) Contain(instance string) bool {
	for _, upstream := range u {
		if slices.ContainsFunc(upstream.Replicas, func(r renderer.UpstreamReplica) bool { return r.Instance == instance }) {
			return true
		}
	}
	return false
}

// Differing returns the names of the upstreams that differ between u and other.
func (u Upstreams) Differing(other Upstreams) []string {
	names := map[string]bool{}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(u)), slices.Collect(maps.Keys(other))) {
		a, inA := u[name]
		b, inB := other[name]
		if inA != inB || a.App != b.App || a.Type != b.Type || !slices.Equal(a.Replicas, b.Replicas) {
			names[name] = true
		}
	}
	return sortedKeys(names)
}

// Unreadable is a placeholder in Instance.Stale. It means that the instance's stored upstream addresses can't be parsed.
const Unreadable = "?"

// StaleText says which upstreams have changed since the instance was last updated.
func (i *Instance) StaleText() string {
	if slices.Contains(i.Stale, Unreadable) {
		return "its stored upstream addresses can't be read"
	}
	return "replicas of upstream " + strings.Join(i.Stale, ", ") + " changed"
}
