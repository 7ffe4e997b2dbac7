package provider_test

import (
	"net/http"
	"slices"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
)

// This file does for a memoryHome what the Terraform CLI does.

// managed is a resource with its entry in the state.
type managed struct {
	*testResource
	name    string
	tainted bool
}

// step is a plan's action on a resource.
type step struct {
	*managed
	life.Resource
	destroys, changes bool // both for a replacement
	successor         change
}

func (h *memoryHome) LoseState() { h.managed = nil }

// Apply refreshes and plans all resources. It then destroys, and then plans each change again and applies it.
func (h *memoryHome) Apply(c life.Command) (run life.Run) {
	var drained []any
	for _, node := range c.Drained {
		drained = append(drained, node)
	}
	h.configure(values{"lock_timeout": "2m", "drain_nodes": drained})
	before := h.saveState()
	var steps []step
	for _, one := range c.Covered() {
		s, diagnostics := h.planStep(one, c)
		steps = append(steps, s)
		run.Planned = append(run.Planned, messagesOf(one.Name, diagnostics)...)
	}
	for _, m := range h.managed {
		written := slices.ContainsFunc(c.Resources, func(r life.Resource) bool { return r.Name == m.name })
		if c.Target == "" && !written && !m.state.IsNull() {
			run.Planned = append(run.Planned, messagesOf(m.name, m.refresh())...)
			steps = append(steps, step{managed: m, destroys: !m.state.IsNull()})
			run.Planned = append(run.Planned, messagesOf(m.name, m.planRemoval().diagnostics)...)
		}
	}
	if slices.ContainsFunc(run.Planned, func(m life.Message) bool { return m.Error }) {
		before()
		return run
	}

	if c.KillAt > 0 {
		h.incus.Kill(c.KillAt, changesObjects, true)
	}
	if h.full.Load() {
		h.incus.FailNth(0, needsSpace, http.StatusInternalServerError, "No space left on device")
	}
	defer h.incus.Revive()
	run.Applied = h.applySteps(steps)
	run.Killed = h.incus.Killed()
	return run
}

// saveState returns a function that puts the present state back.
func (h *memoryHome) saveState() (restore func()) {
	all := slices.Clone(h.managed)
	var states []testResource
	for _, m := range all {
		states = append(states, *m.testResource)
	}
	return func() {
		h.managed = all
		for n, m := range all {
			*m.testResource = states[n]
		}
	}
}

func (h *memoryHome) planStep(of life.Resource, c life.Command) (s step, diagnostics []*tfprotov6.Diagnostic) {
	s = step{managed: h.resource(of), Resource: of}
	switch {
	case !s.state.IsNull():
		diagnostics = s.refresh()
	case slices.Contains(c.Imports, of.Name):
		diagnostics = s.importBy(of.Arguments["name"].(string), nil)
	}
	if hasError(diagnostics) {
		return s, diagnostics
	}

	exists := !s.state.IsNull()
	s.destroys = exists && s.tainted
	var planned change
	if exists && !s.tainted {
		planned = s.planOnce(of.Arguments)
		diagnostics = append(diagnostics, planned.diagnostics...)
		if hasError(diagnostics) {
			return s, diagnostics
		}
		s.destroys = planned.replace || c.Replace == of.Name
		s.changes = !planned.empty(s.testResource)
	}
	if !exists || s.destroys {
		s.changes = true
		s.successor = s.planSuccessor(of.Arguments, planned.private)
		if !exists || s.tainted || hasError(s.successor.diagnostics) { // the CLI drops the warnings of a second plan
			diagnostics = append(diagnostics, s.successor.diagnostics...)
		}
	}
	return s, diagnostics
}

func (h *memoryHome) applySteps(steps []step) (messages []life.Message) {
	failed := map[string]bool{}
	carryOut := func(s step, do func() []*tfprotov6.Diagnostic) {
		if h.incus.Killed() {
			return
		}
		restore := h.saveState()
		diagnostics := do()
		if h.incus.Killed() {
			restore()
			return
		}
		failed[s.name] = hasError(diagnostics)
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
		return s.destroyFor(s.successor)
	}
	return s.destroyFor(change{private: s.private})
}

func (s step) change() []*tfprotov6.Diagnostic {
	creates := s.state.IsNull()
	if creates {
		s.private = nil
		s.identity = nil
	}
	planned := s.planOnce(s.Arguments)
	if hasError(planned.diagnostics) {
		return planned.diagnostics
	}
	applied := s.carryOut(planned)
	s.tainted = creates && hasError(applied) && !s.state.IsNull()
	return slices.Concat(planned.diagnostics, applied)
}

func (h *memoryHome) resource(of life.Resource) *managed {
	at := slices.IndexFunc(h.managed, func(m *managed) bool { return m.name == of.Name })
	if at >= 0 {
		return h.managed[at]
	}
	m := &managed{testResource: h.absent(of.Type), name: of.Name}
	h.managed = append(h.managed, m)
	return m
}

// absent returns a resource without a state.
func (h *memoryHome) absent(kind string) *testResource {
	return &testResource{world: h.world, kind: kind, state: tftypes.NewValue(h.schema.ResourceSchemas[kind].ValueType(), nil)}
}

func messagesOf(resource string, diagnostics []*tfprotov6.Diagnostic) (all []life.Message) {
	for _, d := range diagnostics {
		all = append(all, life.Message{Resource: resource, Title: d.Summary, Text: d.Detail, Error: d.Severity == tfprotov6.DiagnosticSeverityError})
	}
	return all
}
