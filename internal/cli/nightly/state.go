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

// This file reads this provider's resources from Terraform's state, and describes their outages and updates for the nightly report.

// resource is a managed resource of this provider.
type resource terraform.Resource

// isRunningFalse reports whether a resource or a service override sets `running = false`.
func isRunningFalse(o terraform.Object) bool {
	running, isSet := o["running"].(bool)
	return isSet && !running
}

// readResources returns this provider's resources from the state or, if a saved plan is given, from the refreshed state in that plan.
func (n *jobRun) readResources(ctx context.Context, plan ...string) (all []resource) {
	var shown terraform.ShowOutput
	output, failure := n.runTerraform(ctx, noExtraEnv, append([]string{"show", "-json"}, plan...)...)
	if err := json.Unmarshal(output, &shown); err != nil { // report Terraform's own error, if it has failed
		n.addProblem(cmp.Or(failure, fmt.Sprintf("The state could not be read: %s.", err)))
	}

	values := shown.Values
	if len(plan) > 0 {
		values = shown.PriorState.Values
	}
	for _, r := range values.Root.OurResources() {
		all = append(all, resource(r))
	}
	return all
}

var (
	ourAddress  = regexp.MustCompile(`(^|\.)homelabops_`)
	dataAddress = regexp.MustCompile(`(^|\.)data\.homelabops_`)
)

// listAddresses returns the addresses of this provider's resources. Unlike readResources, it also works if the state has an older schema version.
func (n *jobRun) listAddresses(ctx context.Context) (addresses []string) {
	output, _ := n.runTerraform(ctx, noExtraEnv, "state", "list") // fails if nothing has been applied yet
	for line := range strings.Lines(string(output)) {
		if ourAddress.MatchString(line) && !dataAddress.MatchString(line) {
			addresses = append(addresses, strings.TrimSpace(line))
		}
	}
	return addresses
}

// parts returns the attributes of the resource itself and of each of its replicas and services, keyed by name.
func (r resource) parts() map[string]terraform.Object {
	all := map[string]terraform.Object{r.Values.Text("name"): r.Values}
	for _, attribute := range []string{"instances", "services"} {
		for name := range r.Values.Child(attribute) {
			all[name] = r.Values.Child(attribute).Child(name)
		}
	}
	return all
}

// outage is a resource, replica or service that was down before the apply.
type outage struct{ address, part, instance, status string }

func (o outage) String() string {
	return fmt.Sprintf("%s: Found before the apply\n%s had the status %s.", o.address, o.part, o.status)
}

// outages returns the parts of the resource that are down, except those stopped on purpose with `running = false`.
func (r resource) outages() (all []outage) {
	parts := r.parts()
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		status := parts[name].Text("status")
		isStoppedOnPurpose := isRunningFalse(r.Values) || isRunningFalse(r.Values.Child("overrides").Child(name))
		isDown := !slices.Contains([]string{"", "running", "completed", "drifted", "outdated"}, status)
		if !isStoppedOnPurpose && isDown {
			all = append(all, outage{r.Address, name, cmp.Or(parts[name].Text("instance"), name), status})
		}
	}
	return all
}

// describeUpdate describes how the resource differs from its state in before, using the summary from its plan. removedPart is true if the update has
// removed a service or a replica.
func (r resource) describeUpdate(before []resource) (text string, removedPart bool) {
	at := slices.IndexFunc(before, func(old resource) bool { return old.Address == r.Address })
	if at < 0 {
		return strings.TrimSpace(r.Address + ": Applied\n" + r.Values.RolloutSummary()), false
	}

	old := before[at]
	lines := []string{r.Address + ": Updated"}
	if summary := r.Values.Child("rollout_plan").Text("summary"); summary != old.Values.Child("rollout_plan").Text("summary") {
		lines = append(lines, r.Values.RolloutSummary())
	}
	if from, to := buildOf(old.Values), buildOf(r.Values); from != to { // unlike a stack's summary, an App's doesn't name the builds
		lines = append(lines, fmt.Sprintf("%s: %s → %s", r.Values.Text("name"), from, to))
	}
	if from, to := old.ports(), r.ports(); from != to {
		lines = append(lines, fmt.Sprintf("ports: %s → %s", from, to))
	}

	for attribute, noun := range map[string]string{"services": "service", "instances": "replica"} { // no resource has both
		if removed := brief.RemovedKeys(old.Values.Child(attribute), r.Values.Child(attribute)); len(removed) > 0 {
			lines = append(lines, fmt.Sprintf("This night has removed the %s %s.", noun, strings.Join(removed, ", ")))
			removedPart = true
		}
	}
	return strings.Join(lines, "\n"), removedPart
}

// ports returns the resource's published ports as text.
func (r resource) ports() string {
	list, _ := r.Values["endpoints"].([]any)
	var all []string
	for _, endpoint := range list {
		all = append(all, fmt.Sprint(endpoint))
	}
	return cmp.Or(strings.Join(all, ", "), "none")
}

// buildOf identifies the image build of a resource by its version and short digest. It returns "none" for a resource without an image attribute.
func buildOf(o terraform.Object) string {
	if o.Text("image") == "" {
		return "none"
	}
	id := strings.TrimPrefix(cmp.Or(o.Text("image_digest"), o.Text("image_fingerprint")), "sha256:")
	return fmt.Sprintf("%s (%.12s)", cmp.Or(o.Text("image_version"), o.Text("version"), path.Base(o.Text("image"))), id)
}
