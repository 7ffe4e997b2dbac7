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

const memoryKey = "stack"

// ofService is the part of private state that belongs to one service.
type ofService struct {
	workload.Private
	app string
}

// GetKey implements outcome.Private.
func (p ofService) GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics) {
	return p.Private.GetKey(ctx, key+"/"+p.app)
}

// SetKey implements outcome.PrivateSetter.
func (p ofService) SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics {
	return p.Private.SetKey(ctx, key+"/"+p.app, value)
}

func recall(ctx context.Context, from workload.Private) (stack.Memory, diag.Diagnostics) {
	var m stack.Memory
	kept, diags := outcome.Load(ctx, from, memoryKey, &m)
	if !kept {
		m = stack.Memory{}
	}
	for name, s := range m.Services {
		var more diag.Diagnostics
		s.Seen, _, more = outcome.LoadObserved(ctx, ofService{from, name})
		diags.Append(more...)
	}
	if m.Tags == nil {
		m.Tags = map[string]*follow.Record{}
	}
	return m, diags
}

func remember(ctx context.Context, to workload.Private, m stack.Memory) diag.Diagnostics {
	m.Format = app.Format
	diags := outcome.Save(ctx, to, memoryKey, m)
	for name, s := range m.Services {
		diags.Append(outcome.SaveObserved(ctx, ofService{to, name}, s.Seen)...)
	}
	return diags
}
