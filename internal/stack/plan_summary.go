package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file describes a change in words, for Terraform's plan output. Throughout the file, the parameter edited lists the resource arguments that
// have changed, such as "overrides.web".

// description holds the parts of the text that describes the change of one service.
type description struct {
	verb, detail string // such as "scale" and "to 3"; verb is empty if nothing happens
	from, to     string // versions or builds
	change       version.Change
	edits        []string // the changed Compose keys, mounted files and arguments
	reasons      []string
}

func (d description) String() string {
	text := strings.TrimSpace(d.verb + " " + d.detail)
	if d.from != d.to {
		text += fmt.Sprintf(" %s → %s", cmp.Or(d.from, "unknown"), cmp.Or(d.to, "unknown"))
	}
	if causes := slices.Concat(d.edits, d.reasons); len(causes) > 0 {
		text += ": " + plan.ShortList(causes)
	}
	return text
}

// Descriptions returns a description of the change of each service, keyed by service name. Unaffected services are left out.
func (c Change) Descriptions(edited ...string) map[string]string {
	all := map[string]string{}
	for _, s := range c.Services {
		if d := c.describe(s, edited); d.verb != "" {
			all[s.Name] = d.String()
		}
	}
	return all
}

// Summary describes the whole change in one line, such as "replace cron, web 1.0.0 → 1.1.0 (minor); restart db; recreate, with downtime; changed: image".
func (c Change) Summary(edited []string) string {
	type action struct{ verb, detail string }
	services := map[action][]string{}
	edits := slices.Clone(edited)
	var reasons []string
	for _, s := range c.Services {
		d := c.describe(s, edited)
		if d.verb == "" {
			continue
		}
		a := action{d.verb, d.detail}
		if d.from != d.to {
			a.detail = plan.VersionText(d.from, d.to, d.change)
		}
		services[a] = append(services[a], s.Name)
		edits = append(edits, d.edits...)
		reasons = append(reasons, d.reasons...)
	}

	var parts []string
	for a, names := range services {
		parts = append(parts, strings.TrimSpace(a.verb+" "+strings.Join(sortedUnique(names), ", ")+" "+a.detail))
	}
	text := cmp.Or(strings.Join(sortedUnique(parts), "; "), "no service changes")
	if c.priorState == nil {
		return text
	}
	if len(parts) > 0 {
		text += fmt.Sprintf("; %s, %s", c.Strategy.Kind, c.downtimeText())
	}
	return text + plan.CauseText(sortedUnique(edits), sortedUnique(reasons))
}

// downtimeText returns the phrase of the summary that tells whether the change causes downtime.
func (c Change) downtimeText() string {
	for _, s := range c.Services {
		getsStopped := s.StaysStopped() && s.NeedsStop() // it still runs, and is to be stopped for longer than this apply
		restarts := c.StopsService(s) && s.existing != nil
		closesPorts := s.Want.KeepsRunning && !s.Want.StaysOpen && len(s.Want.App.Ports) > 0 // it runs throughout, but its published ports close
		if getsStopped || restarts || closesPorts {
			return plan.WithDowntime
		}
	}
	if slices.ContainsFunc(c.Services, ServiceChange.Removed) {
		return "a removed service is down for good"
	}
	return "no downtime"
}

// describe returns the description of what the change does to one service. The first case that applies wins.
func (c Change) describe(s ServiceChange, edited []string) description {
	switch {
	case s.Removed():
		return description{verb: "remove"}
	case s.StaysStopped() && s.NeedsStop():
		return description{verb: "stop"}
	case (s.Want.StartsFirst() || s.isScaled()) && !s.Plan.Has(plan.Replace): // StartsFirst: a rolling update
		return description{verb: "scale", detail: fmt.Sprint("to ", len(s.Want.ReplicaList()))}
	case s.Plan.Has(plan.Create) && !s.Plan.Has(plan.Replace):
		return description{verb: "create"}
	case !s.Plan.Empty():
		return s.describeUpdate(edited)
	case c.StopsService(s):
		return description{verb: "restart"}
	case s.hasOutdatedListing(): // the emulated Docker API describes the service differently than the Compose files do
		return description{verb: "update", detail: "in place", reasons: []string{"its entry in Docker's socket"}}
	case c.cleanupText() != "": // the apply only deletes leftovers of earlier applies
		return description{verb: "tidy", reasons: []string{c.cleanupText()}}
	}
	return description{}
}

// isScaled reports whether the user has changed the number of replicas of an existing service.
func (s ServiceChange) isScaled() bool {
	if s.existing == nil || s.existing.Observed.Empty() || !s.Plan.Has(plan.Create, plan.Remove) {
		return false
	}
	keys := s.editedKeys()
	return slices.Contains(keys, "deploy") || slices.Contains(keys, "scale")
}

// describeUpdate describes a service that is replaced, started or updated in place, with its versions and the cause.
func (s ServiceChange) describeUpdate(edited []string) description {
	d := description{from: s.currentVersion(), to: s.Want.App.Version, edits: s.editedKeys()}
	// The running version may have been detected in the instance, so that the configuration names another version or none. If the image stays the
	// same, show no change of version.
	if s.keepsDetectedVersion() || (s.keepsImage() && d.to == "" && s.Plan.RestorePoint == "") {
		d.to = d.from
	}
	switch {
	case s.Plan.Has(plan.Replace):
		d.verb = "replace"
	case s.Plan.Has(plan.Start):
		d.verb = "start"
	default:
		d.verb, d.detail = "update", "in place"
	}

	policy := s.Plan.Versions
	if s.existing.ImageInfo.IsPostgreSQL() {
		policy = version.PostgreSQL
	}
	if tag := s.movedTag; tag != nil { // the image's tag points to a newer build
		from, to := tag.Running, tag.Latest
		from.Version, to.Version = follow.ShownVersions(s.Want.App.Image, from.Version, to.Version, s.Want.App.Version)
		d.from, d.to = from.String(), to.String()
		d.change, _ = version.Classify(policy, from.Version, to.Version)
		d.reasons = []string{"the tag has moved"}
		return d
	}

	d.change, _ = version.Classify(policy, d.from, d.to)
	if len(d.edits) == 0 && s.Plan.FollowsEdit() { // no Compose key has changed, so look for the cause in the arguments
		d.edits = slices.DeleteFunc(slices.Clone(edited), s.ignoresArgument)
	}
	if s.leavesDHCP() && s.Plan.Has(plan.Replace) {
		d.edits = append(d.edits, "DHCP to a static address")
	}
	d.reasons = s.Plan.ReasonsBeside(d.edits)
	return d
}

// editedKeys returns the Compose keys and the mounted files of the service that have changed.
func (s ServiceChange) editedKeys() []string {
	keys := differingKeys(s.existing.KeyDigests, shortDigests(s.compose.Keys))
	sources := differingKeys(s.existing.SourceDigests, shortDigests(s.compose.Sources))

	// The key "files" stands for all mounted files, and is replaced with the names of the changed ones. Use a general phrase if no name stands out,
	// or if all files only seem changed because an earlier release stored no digest per file.
	if len(sources) == 0 || (s.existing.SourceDigests == nil && len(sources) > 1) {
		sources = []string{"a mounted file"}
	}
	if at := slices.Index(keys, "files"); at >= 0 {
		keys = slices.Replace(keys, at, at+1, sources...)
	}
	if s.Want.App.SecretsVersion != s.existing.SecretsVersion {
		keys = append(keys, "secrets_wo_version")
	}
	return keys
}

// indirectArguments lists the arguments that do not affect instances, or only do so by changing the Compose keys of a service.
var indirectArguments = []string{
	"files", "contents", "env_files", "variables", "secrets_wo_version", "rollout", "on_failure", "timeouts", "running", "renamed_from",
}

// ignoresArgument reports whether the named argument can be ruled out as the cause of the service's change, given that its Compose keys are unchanged.
func (s ServiceChange) ignoresArgument(name string) bool {
	argument, key, _ := strings.Cut(name, ".")
	return slices.Contains(indirectArguments, argument) || (argument == "overrides" && key != s.Name)
}

func differingKeys(a, b map[string]string) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	return slices.DeleteFunc(sortedUnique(keys), func(key string) bool { return a[key] == b[key] })
}

// sortedUnique returns the strings sorted and without duplicates.
func sortedUnique(texts []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(texts)))
}
