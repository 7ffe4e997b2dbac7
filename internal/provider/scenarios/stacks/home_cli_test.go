package stacks_test

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// This file does for a memoryHome what the Terraform CLI does.

// managed is a resource with its entry in the state.
type managed struct {
	*TestResource
	name    string
	tainted bool
}

// step is a plan's action on a resource.
type step struct {
	*managed
	life.Resource
	destroys, changes bool // both for a replacement
	update, successor Change
}

func (h *memoryHome) LoseState() { h.managed = nil }

// Apply refreshes and plans all resources. It then destroys, and then plans each change again and applies it.
func (h *memoryHome) Apply(c life.Command) (run life.Run) {
	var drained []any
	for _, node := range c.Drained {
		drained = append(drained, node)
	}
	h.Configure(Values{"lock_timeout": "2m", "drain_nodes": drained})
	before := h.saveState()
	run.Short = map[string]string{}
	var steps []step
	for _, one := range c.Covered() {
		s, diagnostics := h.planStep(one, c)
		steps = append(steps, s)
		run.Short[one.Name] = s.short(diagnostics)
		run.Planned = append(run.Planned, messagesOf(one.Name, diagnostics)...)
	}
	for _, m := range h.managed {
		written := slices.ContainsFunc(c.Resources, func(r life.Resource) bool { return r.Name == m.name })
		if c.Target == "" && !written && !m.State.IsNull() {
			run.Planned = append(run.Planned, messagesOf(m.name, m.Refresh())...)
			steps = append(steps, step{managed: m, destroys: !m.State.IsNull()})
			if !m.State.IsNull() { // Terraform plans nothing for a resource that is gone
				removal := m.PlanRemoval()
				run.Planned = append(run.Planned, messagesOf(m.name, removal.Diagnostics)...)
				run.Short[m.name] = m.Short(tftypes.NewValue(m.Ty(), nil), removal.Diagnostics, "delete")
			}
		}
	}
	if slices.ContainsFunc(run.Planned, func(m life.Message) bool { return m.Error }) {
		before()
		return run
	}

	if c.KillAt > 0 {
		h.Incus.Kill(c.KillAt, ChangesObjects, true)
	}
	if h.full.Load() {
		h.Incus.FailNth(0, needsSpace, http.StatusInternalServerError, "No space left on device")
	}
	defer h.Incus.Revive()
	h.wentDown.Clear()
	run.Applied = h.applySteps(steps)
	h.wentDown.Range(func(name, _ any) bool {
		run.WentDown = append(run.WentDown, fmt.Sprint(name))
		return true
	})
	run.Killed = h.Incus.Killed()
	return run
}

// saveState returns a function that puts the present state back.
func (h *memoryHome) saveState() (restore func()) {
	all := slices.Clone(h.managed)
	var states []TestResource
	for _, m := range all {
		states = append(states, *m.TestResource)
	}
	return func() {
		h.managed = all
		for n, m := range all {
			*m.TestResource = states[n]
		}
	}
}

func (h *memoryHome) planStep(of life.Resource, c life.Command) (s step, diagnostics []*tfprotov6.Diagnostic) {
	s = step{managed: h.resource(of), Resource: of}
	switch {
	case !s.State.IsNull():
		diagnostics = s.Refresh()
	case slices.Contains(c.Imports, of.Name):
		diagnostics = s.ImportBy(of.Arguments["name"].(string), nil)
	}
	if HasError(diagnostics) {
		return s, diagnostics
	}

	exists := !s.State.IsNull()
	s.destroys = exists && s.tainted
	var planned Change
	if exists && !s.tainted {
		planned = s.PlanOnce(of.Arguments)
		diagnostics = append(diagnostics, planned.Diagnostics...)
		if HasError(diagnostics) {
			return s, diagnostics
		}
		s.destroys = planned.Replace || c.Replace == of.Name
		s.changes = !planned.Empty(s.TestResource)
		s.update = planned
	}
	if !exists || s.destroys {
		s.changes = true
		s.successor = s.PlanSuccessor(of.Arguments, planned.Private)
		if !exists || s.tainted || HasError(s.successor.Diagnostics) { // the CLI drops the warnings of a second plan
			diagnostics = append(diagnostics, s.successor.Diagnostics...)
		}
	}
	return s, diagnostics
}

func (s step) short(diagnostics []*tfprotov6.Diagnostic) string {
	switch {
	case HasError(diagnostics):
		return ""
	case s.destroys:
		return s.Short(s.successor.Planned, diagnostics, "delete", "create")
	case s.State.IsNull():
		return s.Short(s.successor.Planned, diagnostics, "create")
	case s.changes:
		return s.Short(s.update.Planned, diagnostics, "update")
	}
	return s.Short(s.State, diagnostics, "no-op")
}

func (h *memoryHome) applySteps(steps []step) (messages []life.Message) {
	failed := map[string]bool{}
	carryOut := func(s step, do func() []*tfprotov6.Diagnostic) {
		if h.Incus.Killed() {
			return
		}
		restore := h.saveState()
		diagnostics := do()
		if h.Incus.Killed() {
			restore()
			return
		}
		failed[s.name] = HasError(diagnostics)
		messages = append(messages, messagesOf(s.name, diagnostics)...)
	}

	for _, s := range slices.Backward(steps) {
		if s.destroys {
			carryOut(s, s.delete)
		}
	}
	for _, s := range steps {
		failed[s.name] = failed[s.name] || slices.ContainsFunc(s.After, func(name string) bool { return failed[name] })
		if s.changes && !failed[s.name] {
			carryOut(s, s.change)
		}
	}
	return messages
}

func (s step) delete() []*tfprotov6.Diagnostic {
	if s.changes {
		return s.DestroyFor(s.successor)
	}
	return s.DestroyFor(Change{Private: s.Private})
}

func (s step) change() []*tfprotov6.Diagnostic {
	creates := s.State.IsNull()
	if creates {
		s.Private = nil
		s.Identity = nil
	}
	planned := s.PlanOnce(s.Arguments)
	if HasError(planned.Diagnostics) {
		return planned.Diagnostics
	}
	applied := s.CarryOut(planned)
	s.tainted = creates && HasError(applied) && !s.State.IsNull()
	return slices.Concat(planned.Diagnostics, applied)
}

func (h *memoryHome) resource(of life.Resource) *managed {
	at := slices.IndexFunc(h.managed, func(m *managed) bool { return m.name == of.Name })
	if at >= 0 {
		return h.managed[at]
	}
	m := &managed{TestResource: h.absent(of.Type), name: of.Name}
	h.managed = append(h.managed, m)
	return m
}

// absent returns a resource without a state.
func (h *memoryHome) absent(kind string) *TestResource {
	return &TestResource{World: h.World, Kind: kind, State: tftypes.NewValue(h.Schema.ResourceSchemas[kind].ValueType(), nil)}
}

func messagesOf(resource string, diagnostics []*tfprotov6.Diagnostic) (all []life.Message) {
	for _, d := range diagnostics {
		all = append(all, life.Message{Resource: resource, Title: d.Summary, Text: d.Detail, Error: d.Severity == tfprotov6.DiagnosticSeverityError})
	}
	return all
}
