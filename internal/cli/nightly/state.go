package nightly

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

type module struct {
	Resources []resource
	Children  []module `json:"child_modules"`
}

type resource struct {
	Address, Mode, Type string
	Values              object
}

// object has attributes. Their types differ between resources.
type object map[string]any

func (o object) text(name string) string {
	text, _ := o[name].(string)
	return text
}

func (o object) child(name string) object {
	child, _ := o[name].(map[string]any)
	return child
}

func (o object) isHalted() bool {
	running, isSet := o["running"].(bool)
	return isSet && !running
}

// ours returns the resources of this provider.
func (m module) ours() (all []resource) {
	for _, r := range m.Resources {
		if r.Mode == "managed" && strings.HasPrefix(r.Type, "homelabops_") {
			all = append(all, r)
		}
	}
	for _, child := range m.Children {
		all = append(all, child.ours()...)
	}
	return all
}

// show returns the resources that a saved plan has found, or else those of the state.
func (n *night) show(ctx context.Context, plan ...string) []resource {
	type values struct {
		Root module `json:"root_module"`
	}
	var shown struct {
		Values values
		Prior  struct{ Values values } `json:"prior_state"`
	}

	output, failure := n.call(ctx, nil, append([]string{"show", "-json"}, plan...)...)
	if err := json.Unmarshal(output, &shown); err != nil {
		n.note(cmp.Or(failure, fmt.Sprintf("The state could not be read: %s.", err)))
	}
	if len(plan) > 0 {
		return shown.Prior.Values.Root.ours()
	}
	return shown.Values.Root.ours()
}

var (
	ourAddress  = regexp.MustCompile(`(^|\.)homelabops_`)
	dataAddress = regexp.MustCompile(`(^|\.)data\.homelabops_`)
)

// listOurs returns the addresses of this provider's resources. Unlike show, it also works if the state has an earlier schema.
func (n *night) listOurs(ctx context.Context) (addresses []string) {
	output, _ := n.call(ctx, nil, "state", "list") // it fails before the first apply
	for line := range strings.Lines(string(output)) {
		if ourAddress.MatchString(line) && !dataAddress.MatchString(line) {
			addresses = append(addresses, strings.TrimSpace(line))
		}
	}
	return addresses
}

// parts returns the resource itself, and the entries of some of its attributes, by name.
func (r resource) parts(attributes ...string) map[string]object {
	all := map[string]object{r.Values.text("name"): r.Values}
	for _, attribute := range attributes {
		for name := range r.Values.child(attribute) {
			all[name] = r.Values.child(attribute).child(name)
		}
	}
	return all
}

// troubles names what is down, unless `running = false` has stopped it.
func (r resource) troubles() (all []string) {
	parts := r.parts("instances", "services")
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		status := parts[name].text("status")
		isHalted := r.Values.isHalted() || r.Values.child("overrides").child(name).isHalted()
		if !isHalted && !slices.Contains([]string{"", "running", "completed", "drifted", "outdated"}, status) {
			all = append(all, fmt.Sprintf("%s: Found before the apply\n%s had the status %s.", r.Address, name, status))
		}
	}
	return all
}

// updateSince describes a change of the resource, with each build that it has replaced.
func (r resource) updateSince(before []resource) string {
	at := slices.IndexFunc(before, func(old resource) bool { return old.Address == r.Address })
	if at < 0 {
		return r.Address + ": Applied"
	}

	lines := []string{r.Address + ": Updated"}
	old, now := before[at].parts("services"), r.parts("services")
	for _, name := range slices.Sorted(maps.Keys(now)) {
		if from, to := old[name].build(), now[name].build(); from != to {
			lines = append(lines, fmt.Sprintf("%s: %s → %s", name, from, to))
		}
	}
	return strings.Join(lines, "\n")
}

func (o object) build() string {
	if o.text("image") == "" {
		return "none"
	}
	id := strings.TrimPrefix(cmp.Or(o.text("digest"), o.text("image_digest"), o.text("image_fingerprint")), "sha256:")
	return fmt.Sprintf("%s (%.12s)", cmp.Or(o.text("image_version"), o.text("version"), path.Base(o.text("image"))), id)
}
