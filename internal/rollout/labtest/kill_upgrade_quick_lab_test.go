//go:build lab

package labtest_test

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
)

// skippedConversions saves time in an apply that will be killed: pg_upgrade doesn't run on copies that no server will use. The engine still
// creates and deletes the same instances and volumes.
type skippedConversions struct {
	Rehearsal bool // the apply is killed after the rehearsal
	Upgrade   bool // it is also killed before the new server starts
}

type quickPostgres struct {
	postgres.Renderer
	skips skippedConversions
}

func (p quickPostgres) PrepareUpgrade(ctx context.Context, u renderer.Upgrade) (renderer.Converter, error) {
	if p.skips.Upgrade {
		return conversions{u.Clone, u.Clone}, nil
	}
	c, err := p.Renderer.PrepareUpgrade(ctx, u)
	if err != nil {
		return nil, err
	}
	return conversions{u.Clone, c.Convert}, nil
}

type conversions struct{ rehearse, convert func(context.Context) error }

func (c conversions) Rehearse(ctx context.Context) error { return c.rehearse(ctx) }
func (c conversions) Convert(ctx context.Context) error  { return c.convert(ctx) }
