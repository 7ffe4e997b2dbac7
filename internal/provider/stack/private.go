package stack

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file stores stack.PrivateState, which is the stack as it was last read from the server, in Terraform's private state. The observed instances of each
// service are stored under separate keys, with the same functions that an App uses.

// memoryKey is the key of stack.PrivateState in the private state.
const memoryKey = "stack"

// servicePrivateState gives one service its own keys in the private state, by appending the name of the service's App to each key.
type servicePrivateState struct {
	workload.Private
	app string
}

// GetKey implements outcome.Private.
func (p servicePrivateState) GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics) {
	return p.Private.GetKey(ctx, key+"/"+p.app)
}

// SetKey implements outcome.PrivateSetter.
func (p servicePrivateState) SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics {
	return p.Private.SetKey(ctx, key+"/"+p.app, value)
}

// loadMemory reads stack.PrivateState from the private state. The result is empty if nothing usable is stored.
func loadMemory(ctx context.Context, from workload.Private) (stack.PrivateState, diag.Diagnostics) {
	var m stack.PrivateState
	found, diags := outcome.Load(ctx, from, memoryKey, &m)
	if !found {
		m = stack.PrivateState{}
	}
	for name, s := range m.Services {
		var more diag.Diagnostics
		s.Observed, _, more = outcome.LoadObserved(ctx, servicePrivateState{from, name})
		diags.Append(more...)
	}

	if m.ImageTags == nil { // the records of follow_tags, by image
		m.ImageTags = map[string]*follow.Record{}
	}
	return m, diags
}

// saveMemory writes m to the private state.
func saveMemory(ctx context.Context, to workload.Private, m stack.PrivateState) diag.Diagnostics {
	m.Format = app.Format
	diags := outcome.Save(ctx, to, memoryKey, m)
	for name, s := range m.Services {
		diags.Append(outcome.SaveObserved(ctx, servicePrivateState{to, name}, s.Observed)...)
	}
	return diags
}
