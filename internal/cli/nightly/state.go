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

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

// resource is one of this provider.
type resource terraform.Resource

func isHalted(o terraform.Object) bool {
	running, isSet := o["running"].(bool)
	return isSet && !running
}

// show returns the resources that a saved plan has found, or else those of the state.
func (n *night) show(ctx context.Context, plan ...string) (all []resource) {
	var shown terraform.Shown
	output, failure := n.call(ctx, nil, append([]string{"show", "-json"}, plan...)...)
	if err := json.Unmarshal(output, &shown); err != nil {
		n.note(cmp.Or(failure, fmt.Sprintf("The state could not be read: %s.", err)))
	}

	values := shown.Values
	if len(plan) > 0 {
		values = shown.Prior.Values
	}
	for _, r := range values.Root.Ours() {
		all = append(all, resource(r))
	}
	return all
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

// parts returns the resource itself, its replicas and its services, by name.
func (r resource) parts() map[string]terraform.Object {
	all := map[string]terraform.Object{r.Values.Text("name"): r.Values}
	for _, attribute := range []string{"instances", "services"} {
		for name := range r.Values.Child(attribute) {
			all[name] = r.Values.Child(attribute).Child(name)
		}
	}
	return all
}

// outage is a part of a resource that was down before the apply.
type outage struct{ address, part, instance, status string }

func (o outage) String() string {
	return fmt.Sprintf("%s: Found before the apply\n%s had the status %s.", o.address, o.part, o.status)
}

// outages returns what is down, unless `running = false` has stopped it.
func (r resource) outages() (all []outage) {
	parts := r.parts()
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		status := parts[name].Text("status")
		isWanted := isHalted(r.Values) || isHalted(r.Values.Child("overrides").Child(name))
		if !isWanted && !slices.Contains([]string{"", "running", "completed", "drifted", "outdated"}, status) {
			all = append(all, outage{r.Address, name, cmp.Or(parts[name].Text("instance"), name), status})
		}
	}
	return all
}

// updateSince describes a change of the resource in the words of its plan. removes is set if it has lost a service or a replica.
func (r resource) updateSince(before []resource) (text string, removes bool) {
	at := slices.IndexFunc(before, func(old resource) bool { return old.Address == r.Address })
	if at < 0 {
		return strings.TrimSpace(r.Address + ": Applied\n" + r.Values.Summary()), false
	}

	old := before[at]
	lines := []string{r.Address + ": Updated"}
	if summary := r.Values.Child("rollout_plan").Text("summary"); summary != old.Values.Child("rollout_plan").Text("summary") {
		lines = append(lines, r.Values.Summary())
	}
	if from, to := buildOf(old.Values), buildOf(r.Values); from != to { // only the summary of a stack names its builds
		lines = append(lines, fmt.Sprintf("%s: %s → %s", r.Values.Text("name"), from, to))
	}
	if from, to := old.ports(), r.ports(); from != to {
		lines = append(lines, fmt.Sprintf("ports: %s → %s", from, to))
	}

	for attribute, noun := range map[string]string{"services": "service", "instances": "replica"} { // no resource has both
		if removed := brief.Missing(old.Values.Child(attribute), r.Values.Child(attribute)); len(removed) > 0 {
			lines = append(lines, fmt.Sprintf("This night has removed the %s %s.", noun, strings.Join(removed, ", ")))
			removes = true
		}
	}
	return strings.Join(lines, "\n"), removes
}

func (r resource) ports() string {
	list, _ := r.Values["endpoints"].([]any)
	var all []string
	for _, endpoint := range list {
		all = append(all, fmt.Sprint(endpoint))
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

func buildOf(o terraform.Object) string {
	if o.Text("image") == "" {
		return "none"
	}
	id := strings.TrimPrefix(cmp.Or(o.Text("image_digest"), o.Text("image_fingerprint")), "sha256:")
	return fmt.Sprintf("%s (%.12s)", cmp.Or(o.Text("image_version"), o.Text("version"), path.Base(o.Text("image"))), id)
}
