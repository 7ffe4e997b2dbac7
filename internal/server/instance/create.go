package instance

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Creation records an attempt to create an instance, including an attempt whose outcome is unknown.
type Creation struct {
	Started bool // the instance was also started

	unfinished incus.Operation // the create operation, if it was still running when the apply ended
	lost       bool            // the server's answer was lost
}

// Create creates an instance on a node; node is empty for a standalone server. It returns inventory.ErrExists if the name is in use, and
// retries until the deadline if the server is busy.
func (c *Client) Create(ctx context.Context, node string, post incus.InstancesPost, deadline time.Time) (*Creation, error) {
	creation := &Creation{Started: post.Start}
	try := func() error {
		return retry.WhileBusy(ctx, c.Clock, deadline, func() error { return c.create(ctx, node, post, creation) })
	}
	err := try()
	// The rollout or destroy of another App has deleted the image as unused, or is still doing so.
	for n := 0; n < 3 && c.Download != nil && c.lacksImage(ctx, post, err); n++ {
		if err := errors.Join(c.Clock.Sleep(ctx, time.Duration(n)*retry.RetryDelay), c.Download(ctx, post.Type)); err != nil {
			return creation, err
		}
		err = try()
	}
	if err == nil {
		return creation, nil
	}
	creation.lost = errors.Is(err, incus.ErrOutcomeUnknown)
	if ctx.Err() != nil || !errors.Is(err, incus.ErrAlreadyExists) { // check ctx first: if it was cancelled, err may be the failure of another replica
		return creation, err
	}
	// An earlier attempt of this apply may have created the instance.
	raw, _, look := c.Incus.GetInstance(ctx, post.Name)
	if look != nil && !errors.Is(look, incus.ErrNotFound) {
		return creation, errors.Join(err, look) // the rollback will check which run owns the instance
	}
	if look != nil || raw.Config[app.KeyRun] != post.Config[app.KeyRun] {
		return creation, fmt.Errorf("%w: an instance of this name was created by another user or process: %w", inventory.ErrExists, err)
	}
	creation.Started = raw.Running()
	return creation, nil
}

// lacksImage reports whether a creation has failed because its image is gone. Incus has a different error for each step at which that happens.
func (c *Client) lacksImage(ctx context.Context, post incus.InstancesPost, failure error) bool {
	if failure == nil || errors.Is(failure, incus.ErrOutcomeUnknown) || errors.Is(failure, incus.ErrAlreadyExists) {
		return false
	}
	if errors.Is(failure, incus.ErrNoImage) {
		return true
	}
	_, err := c.Incus.UseTarget("").GetImage(ctx, post.Source.Fingerprint)
	return errors.Is(err, incus.ErrNotFound) || incus.IsImageMissing(failure)
}

func (c *Client) create(ctx context.Context, node string, post incus.InstancesPost, creation *Creation) error {
	server := c.Incus
	if node != "" {
		server = c.Incus.UseTarget(node)
	}
	op, err := server.CreateInstance(ctx, post)
	if err != nil {
		return err
	}
	if err = op.Wait(ctx); ctx.Err() != nil {
		creation.unfinished = op
	}
	if !errors.Is(err, incus.ErrForgotten) {
		return c.explainStart(ctx, post.Name, err) // even if the instance exists, Incus may not have finished creating it
	}
	made, _, look := c.Incus.GetInstance(ctx, post.Name)
	if look != nil || made.Config[app.KeyRun] != post.Config[app.KeyRun] || made.Running() != post.Start {
		return err
	}
	return nil
}

// Await waits until the server shows whether Create has created an instance. If the response to Create was lost, Await waits a while for the
// instance to appear. creation is nil if Create was never called.
func (c *Client) Await(ctx context.Context, name string, creation *Creation) error {
	if creation == nil {
		return nil
	}
	if creation.unfinished != nil {
		limited, stop := context.WithTimeout(ctx, retry.DeleteTimeout)
		defer stop()
		if err := creation.unfinished.Wait(limited); limited.Err() != nil {
			return fmt.Errorf("the server is still creating %s: %w", name, err)
		}
	}
	for deadline := c.Clock.Now().Add(retry.LateResponse); creation.lost && c.Clock.Now().Before(deadline); {
		switch _, _, err := c.Incus.GetInstance(ctx, name); {
		case err == nil:
			return nil
		case !errors.Is(err, incus.ErrNotFound):
			return fmt.Errorf("could not read %s: %w", name, err)
		}
		if err := c.Clock.Sleep(ctx, retry.PollInterval); err != nil {
			return err
		}
	}
	return nil
}
