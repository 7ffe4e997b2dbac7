package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// change is the plan of a stack. It follows from configuration, files and state alone.
type change struct {
	*draft
	state    *model // nil for a new stack
	known    memory
	steps    []*step // in the order in which the services start; removed services last
	alone    bool    // see plan.Request
	warnings []plan.Warning

	unattended bool // only moved tags cause new instances
}

// step is the plan of one service.
type step struct {
	name    string
	service *compose.Service // nil if it is removed
	before  *service         // nil if it is new
	want    plan.Request
	plan    plan.Plan
	moved   *follow.Record // nil unless it gets the latest build of its tag
}

func (s *step) removed() bool { return s.service == nil }

func (s *step) seen() inventory.App {
	if s.before == nil {
		return inventory.App{Name: s.want.App.Name}
	}
	return s.before.seen
}

func (c *change) warn(title, format string, args ...any) {
	if w := (plan.Warning{Title: title, Text: fmt.Sprintf(format, args...)}); !slices.Contains(c.warnings, w) {
		c.warnings = append(c.warnings, w)
	}
}

// restores reports whether the change returns to a restore point.
func (c *change) restores() bool {
	return c.applied() && !c.RestorePoint.IsNull() && !c.RestorePoint.Equal(c.state.RestorePoint)
}

// applied is false for a new stack, and for one that was just imported. A forgotten restore_point must not rewind their data.
func (c *change) applied() bool { return c.state != nil && !c.state.RolloutPlan.IsNull() }

func newChange(d *draft, state *model, known memory) *change {
	d.keys = knownVolumes(d.input.Name, known.Services)
	if c := d.asBefore(state, known); c != nil {
		return c
	}
	return planSteps(d, state, known)
}

func planSteps(d *draft, state *model, known memory) *change {
	c := &change{draft: d, state: state, known: known}
	c.assignBridges()
	left := maps.Clone(known.Services)
	for _, one := range d.project.Services {
		s := &step{name: one.Name, service: &one, before: left[one.App.Name]}
		delete(left, one.App.Name)
		var facts compose.Image
		if s.before != nil {
			facts = s.before.Facts // if the image changes, so does the hash, whatever the new one says
		}
		s.want.DesiredState, _ = d.desired(one, facts)
		c.steps = append(c.steps, s)
	}
	for _, before := range left.sorted() {
		s := &step{name: before.Name, before: before}
		s.want.DesiredState = plan.DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{
			Name: before.seen.Name, Type: compose.AppType, Owner: d.input.Name,
		}}, Rollout: d.policy}
		c.steps = append(c.steps, s)
	}
	for _, s := range c.steps {
		c.pin(s)
		c.decide(s)
	}
	c.followTags()
	c.alone = c.canReplaceAlone()
	return c
}

// pin keeps the build that the stack runs under an image's name, also for another service.
func (c *change) pin(s *step) {
	for _, other := range append([]*service{s.before}, c.known.Services.sorted()...) {
		if other == nil || other.Image != s.want.App.Image || c.restores() {
			continue
		}
		s.want.Expected.Digest = other.Facts.Digest
		if replica.First(other.seen) != nil {
			tags := replica.First(other.seen).Tags
			s.want.Expected = plan.Expected{Fingerprint: tags.Image, Digest: tags.Digest}
		}
		return
	}
}

func (c *change) decide(s *step) {
	want := &s.want
	want.Prior = plan.Prior{New: replica.First(s.seen()) == nil, App: s.seen(), RestorePoint: c.RestorePoint.ValueString()}
	want.RestorePoint = c.RestorePoint.ValueString()
	if c.applied() {
		want.Prior.RestorePoint = c.state.RestorePoint.ValueString()
	}
	if s.before != nil {
		want.Ended, want.Prior.Version = s.before.Ended, s.before.Version
	}
	rendered, _ := plan.RenderChange(kind, *want) // the generic types can't fail
	s.plan = plan.Decide(kind, *want, s.seen(), rendered)
}

// stops reports whether the change stops services.
func (c *change) stops() bool {
	return c.state != nil && slices.ContainsFunc(c.steps, func(s *step) bool { return s.plan.Has(plan.Create, plan.Replace) })
}

// describe says what happens to a service; empty for nothing.
func (s *step) describe() string {
	switch {
	case s.removed():
		return "remove"
	case s.plan.Has(plan.Create) && !s.plan.Has(plan.Replace):
		return "create"
	case s.plan.Empty():
		return ""
	}
	var keys []string
	now := shortDigests(s.service.Keys)
	for _, key := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(now)), maps.Keys(s.before.Keys))))) {
		if now[key] != s.before.Keys[key] {
			keys = append(keys, key)
		}
	}
	if s.want.App.SecretsVersion != s.before.Secrets {
		keys = append(keys, "secrets_wo_version")
	}
	from, to := s.before.Version, s.want.App.Version
	if s.moved != nil {
		from = s.moved.Present.String()
		to = s.moved.Latest.String()
		keys = append(keys, "the tag has moved")
	}
	text := "update in place"
	if s.plan.Has(plan.Replace) {
		text = "replace"
	} else if s.plan.Has(plan.Start) {
		text = "start"
	}
	if from != to {
		text += fmt.Sprintf(" %s → %s", cmp.Or(from, "unknown"), cmp.Or(to, "unknown"))
	}
	if n := slices.IndexFunc(s.plan.Tasks, func(t plan.Task) bool { return len(t.Reasons) > 0 }); len(keys) == 0 && n >= 0 {
		keys = s.plan.Tasks[n].Reasons
	}
	return strings.TrimSuffix(text+": "+strings.Join(keys, ", "), ": ")
}

// rolloutPlan returns the attribute of that name, and whether any service changes.
func (c *change) rolloutPlan() (types.Object, bool) {
	strategy, changes := string(plan.InPlace), map[string]string{}
	switch {
	case c.state == nil:
		strategy = "create"
	case c.alone:
		strategy = "replace"
	case c.stops():
		strategy = string(plan.Recreate)
	}
	for _, s := range c.steps {
		if text := s.describe(); text != "" {
			changes[s.name] = text
		} else if c.stopsService(s) {
			changes[s.name] = "restart"
		}
	}
	return planValue(strategy, changes), len(changes) > 0
}

// fill plans the computed attributes, except rollout_plan.
func (c *change) fill(next *model) {
	var (
		prior     map[string]entry
		endpoints []string
	)
	if c.state != nil {
		prior, next.RestorePoints = entriesOf(c.state.Services), c.state.RestorePoints
	}
	next.Protection, _ = c.protection()
	all := map[string]entry{}
	for _, s := range c.steps {
		if !s.removed() {
			all[s.name], endpoints = c.entry(s, prior[s.name]), append(endpoints, endpointsOf(s.want.DesiredState)...)
		}
	}
	next.ID, next.Digest = types.StringValue(c.network.Project+"/"+c.input.Name), types.StringValue(c.project.Digest)
	next.Network, next.NetworkStatus = types.StringValue(c.bridges.main(c.network)), types.StringValue(ready)
	next.Services, next.Endpoints = servicesValue(all), sortedTexts(endpoints)
}

func (c *change) entry(s *step, prior entry) entry {
	a, unknown := s.want.App, types.StringUnknown()
	e := entry{"digest": unknown, "version": unknown, "address": unknown, "status": unknown}
	if prior != nil && !s.plan.Has(plan.Create, plan.Replace) {
		maps.Copy(e, prior)
	}
	e["id"], e["image"] = types.StringValue(c.network.Project+"/"+a.Name), types.StringValue(a.Image)
	e["instance"] = outcome.Text(s.plan.Tasks[0].Instance)
	for name, text := range map[string]string{"digest": s.want.Expected.Digest, "version": a.Version} {
		if text != "" {
			e[name] = types.StringValue(text)
		}
	}
	starts := s.plan.Has(plan.Start) || c.stopsService(s) || prior == nil
	if s.plan.Has(plan.Start) || (starts && s.service.Ends != "") {
		e["address"], e["status"] = unknown, unknown
	}
	if s.service.Ends == "" || (!starts && !s.want.Ended) {
		e["status"] = types.StringValue(replica.Running)
	}
	return e
}

// notices returns the warnings about a plan with changes.
func (c *change) notices() []plan.Warning {
	all := c.modeNotices()
	notes := c.project.Notes
	if c.state == nil {
		notes = append(slices.Clone(notes), compose.Everywhere())
	}
	for _, note := range notes {
		all = append(all, plan.Warning{Title: note.Title, Text: note.Text})
	}
	if !c.applied() && !c.RestorePoint.IsNull() && (c.state == nil || !c.RestorePoint.Equal(c.state.RestorePoint)) {
		all = append(all, plan.Warning{Title: "Argument has no effect", Text: "restore_point is only recorded, because the stack is new or imported. " +
			"To return to it, remove it and apply. Then set it again."})
	}
	mounted := map[string]bool{}
	for _, s := range c.steps {
		for _, v := range s.want.App.Volumes {
			mounted[s.want.VolumeName("0", v)] = true
		}
	}
	for _, s := range c.steps {
		if s.before == nil {
			continue
		}
		for _, name := range s.before.Volumes {
			if !mounted[name] {
				mounted[name] = true
				all = append(all, plan.Warning{Title: volume.Kept, Text: fmt.Sprintf("no service mounts volume %s any more. It is kept with its data. "+
					"If you have renamed a service, a volume or a folder, the new one starts empty.", name)})
			}
		}
		for _, w := range s.plan.ManualChanges() {
			all = append(all, plan.Warning{Title: w.Title, Text: fmt.Sprintf("service %s: %s", s.name, w.Text)})
		}
	}
	return all
}
