package rollout

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// An instance that was created outside this provider can be imported as a homelabops_instance. It lacks the provider's tags until
// Adopt adds them. Adopt changes nothing else.

// adoptedKey is the key of a homelabops_instance's only replica.
const adoptedKey = "0"

// keyBaseImage is Incus's configuration key for the fingerprint of an instance's image.
const keyBaseImage = "volatile.base_image"

// ObserveImported is like Observe, but also finds an imported instance that has no tags yet, and reports it as if Adopt had run.
func (e *Engine) ObserveImported(ctx context.Context, want plan.DesiredState, rendered map[string]plan.Rendered, prior inventory.App) (inventory.App, error) {
	a, err := e.Observe(ctx, want.App.Name, prior)
	if err != nil || len(a.Replicas) > 0 || len(a.Hidden) > 0 {
		return a, err
	}
	raw, err := e.reader().Unmanaged(ctx, want.App.Name)
	if err != nil || raw == nil {
		return a, err
	}
	i, err := e.reader().WithTags(ctx, raw, adoptionTags(want, rendered[adoptedKey], raw))
	if err != nil {
		return a, err
	}
	a.Replicas[adoptedKey] = &inventory.Replica{Active: i}
	return a, nil
}

// Adopt marks an imported instance as managed by the provider. It does nothing if the instance is already managed or is gone.
func (e *Engine) Adopt(ctx context.Context, want plan.DesiredState) error {
	name := want.App.Name
	e, ctx, release, err := e.lock(ctx, name)
	if err != nil {
		return err
	}
	defer release(false)

	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return unchanged(inventory.ErrRefused, name, "find the App type", err)
	}
	rendered, err := plan.Render(kind, want)
	if err != nil {
		return unchanged(inventory.ErrRefused, name, "generate its configuration", err)
	}
	raw, etag, err := e.Incus.GetInstance(ctx, name)
	if errors.Is(err, incus.ErrNotFound) {
		return nil // the following update or destroy handles the missing instance
	}
	if err != nil {
		return unchanged(nil, name, "read the instance", err)
	}
	if _, ours, _ := app.ParseTags(raw.Config); ours {
		return nil
	}
	e.log(ctx, "tag "+raw.Name+" as managed by Terraform", nil)
	patch := incus.InstancePatch{Config: adoptionTags(want, rendered[adoptedKey], raw).Config(), Description: &raw.Description}
	if err := e.Incus.PatchInstance(ctx, raw.Name, patch, etag); err != nil {
		return unchanged(nil, name, "mark it as managed by Terraform", err)
	}
	return nil
}

func adoptionTags(want plan.DesiredState, rendered plan.Rendered, raw *incus.Instance) app.Tags {
	return app.Tags{
		App: want.App.Name, Type: want.App.Type, Replica: adoptedKey, Image: raw.Config[keyBaseImage], Version: want.App.Version,
		Spec: rendered.Cold, InPlace: rendered.InPlace, Phase: app.Active,
	}
}
