package app

import (
	"context"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

type lockModel struct {
	Holder   types.String `tfsdk:"holder"`
	Term     types.Int64  `tfsdk:"term"`
	Acquired types.String `tfsdk:"acquired"`
	Expires  types.String `tfsdk:"expires"`
}

// lock returns the App's lock, or nil if no apply holds it. A service has that of its stack.
func (d *DataSource) lock(ctx context.Context, name, stack string) (*lockModel, error) {
	if stack != "" {
		name = lease.OfOwner(stack)
	}
	held, err := d.connection.Engine.LockStatus(ctx, name)
	if held == nil {
		return nil, err
	}
	return &lockModel{outcome.Text(held.Holder), types.Int64Value(held.Term), instant(held.Acquired), instant(held.Expires)}, nil
}

// instant converts t to a Terraform string. The zero time becomes null.
func instant(t time.Time) types.String {
	if t.IsZero() {
		return types.StringNull()
	}
	return types.StringValue(t.UTC().Format(time.RFC3339))
}
