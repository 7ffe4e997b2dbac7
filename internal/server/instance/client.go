package instance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Incus is the part of Incus's API for instances.
type Incus interface {
	UseTarget(member string) *incus.Client
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	CreateInstance(ctx context.Context, post incus.InstancesPost) (incus.Operation, error)
	UpdateInstance(ctx context.Context, name string, put incus.InstancePut, etag string) (incus.Operation, error)
	PatchInstance(ctx context.Context, name string, patch incus.InstancePatch, etag string) error
	RenameInstance(ctx context.Context, name, newName string) (incus.Operation, error)
	DeleteInstance(ctx context.Context, name string) (incus.Operation, error)
	UpdateInstanceState(ctx context.Context, name string, put incus.InstanceStatePut) (incus.Operation, error)
	CreateInstanceSnapshot(ctx context.Context, instance, name string) (incus.Operation, error)
	DeleteInstanceSnapshot(ctx context.Context, instance, name string) (incus.Operation, error)
	InstanceHasProcess(ctx context.Context, name string) (bool, error)
	ExecInstance(ctx context.Context, name string, post incus.ExecPost) (incus.ExecResult, error)
	GetInstanceFile(ctx context.Context, instance, path string) ([]byte, incus.FileInfo, error)
	OpenInstanceFiles(ctx context.Context, instance string) (*incus.InstanceFiles, error)
	GetInstanceConsole(ctx context.Context, name string) (string, error)
	GetInstanceStartErrors(ctx context.Context, name string) ([]string, error)
	CreateInstanceFile(ctx context.Context, instance, path string, file incus.File) error
	DeleteInstanceFile(ctx context.Context, instance, path string) error
	CreateInstanceDirectory(ctx context.Context, instance, path string, mode, uid, gid int) error
}

// Client changes instances.
type Client struct {
	Incus Incus
	Clock retry.Clock
	Log   func(ctx context.Context, message string, fields map[string]any)

	StopTimeout time.Duration                           // time for a clean stop; if 0, each instance's own setting or the default
	Warn        func(title, format string, args ...any) // optional
	// Download makes the server get the image of new instances again. It is nil if that image has no remote.
	Download func(ctx context.Context, instanceType string) error
}

// Exec runs a command inside an instance. It is part of renderer.Machine, which App types use.
func (c *Client) Exec(ctx context.Context, name string, post incus.ExecPost) (incus.ExecResult, error) {
	return c.Incus.ExecInstance(ctx, name, post)
}

// Tag writes tags on an instance. description must be the instance's current description, because the request overwrites it.
func (c *Client) Tag(ctx context.Context, name, description string, tags map[string]string) error {
	return c.afterCleanup(ctx, func() error {
		return c.Incus.PatchInstance(ctx, name, incus.InstancePatch{Config: tags, Description: &description}, "")
	})
}

// afterCleanup repeats a write that Incus 7.0.2 refuses because it still cleans up: after a container whose process has ended by itself, which
// shows as stopped meanwhile, or after its helper for files, without which it can't remove a disk from a running container.
func (c *Client) afterCleanup(ctx context.Context, write func() error) error {
	for end := c.Clock.Now().Add(retry.SwitchTimeout); ; {
		err := write()
		if !isCleaningUp(err) || !c.Clock.Now().Before(end) || c.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return err
		}
	}
}

func isCleaningUp(err error) bool {
	if !errors.Is(err, incus.ErrBusy) {
		return false
	}
	return strings.Contains(err.Error(), `"stop" operation`) || strings.Contains(err.Error(), "forkfile.sock")
}

// Demote tags an instance as a candidate again. It also turns off automatic restarts if the server has them. It succeeds if the instance is gone.
func (c *Client) Demote(ctx context.Context, i *inventory.Instance, restarts bool) error {
	tags := map[string]string{app.KeyPhase: string(app.Candidate), app.KeyDemoted: "true"}
	if restarts {
		tags[renderer.RestartKey] = "false"
	}
	if err := c.Tag(ctx, i.Name, i.Description, tags); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return err
	}
	return nil
}

// Update replaces the configuration of an instance.
func (c *Client) Update(ctx context.Context, name string, put incus.InstancePut, etag string) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	op, err := c.Incus.UpdateInstance(ctx, name, put, etag)
	if err != nil {
		return err
	}
	return retry.Await(ctx, op, func() (bool, error) { return c.hasConfiguration(ctx, name, put) })
}

// Change replaces the configuration of an instance with the result of change. It tries again after a conflicting change.
func (c *Client) Change(ctx context.Context, name string, change func(*incus.Instance) incus.InstancePut) error {
	return c.edit(ctx, name, func(raw *incus.Instance, put *incus.InstancePut) (bool, error) {
		*put = change(raw)
		return true, nil
	})
}

// edit is Change for a function that may fail, or report that there is nothing to write. put starts as the configuration of raw.
func (c *Client) edit(ctx context.Context, name string, change func(raw *incus.Instance, put *incus.InstancePut) (bool, error)) error {
	readAndWrite := func() error {
		raw, etag, err := c.Incus.GetInstance(ctx, name)
		if err != nil {
			return err
		}
		put := raw.Put()
		if changed, err := change(raw, &put); err != nil || !changed {
			return err
		}
		return c.Update(ctx, name, put, etag)
	}

	const tries = 5
	for try := 1; ; try++ {
		err := c.afterCleanup(ctx, readAndWrite)
		if try == tries || !errors.Is(err, incus.ErrPrecondition) {
			return err
		}
	}
}

// hasConfiguration reports whether an instance already has the configuration in put. It ignores keys that the server adds.
func (c *Client) hasConfiguration(ctx context.Context, name string, put incus.InstancePut) (bool, error) {
	now, _, err := c.Incus.GetInstance(ctx, name)
	if err != nil {
		return false, err
	}
	same := now.Description == put.Description && slices.Equal(now.Profiles, put.Profiles) && len(now.Devices) == len(put.Devices)
	for key, value := range put.Config {
		same = same && now.Config[key] == value
	}
	for key := range now.Config {
		_, kept := put.Config[key]
		same = same && (kept || (!app.IsReservedKey(key) && !app.IsLimit(key) && key != inventory.BootKey && key != inventory.NoStartKey))
	}
	for device, options := range put.Devices {
		same = same && maps.Equal(now.Devices[device], options)
	}
	return same, nil
}

// Rename renames a stopped instance and overwrites its generated MAC addresses with the given ones. It succeeds if the instance is
// already renamed. Even on error, it returns the instance's current name.
//
// When Incus renames an instance, it changes the instance ID that cloud-init sees. Rename restores the ID if cloud-init may know it, and
// if the project allows that.
func (c *Client) Rename(ctx context.Context, from, to string, addresses map[string]string) (string, error) {
	limited, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	before, _, err := c.Incus.GetInstance(limited, from)
	if err == nil {
		// Set the MAC addresses first: Incus 6.0 and 7.0 update DNS at a rename, but not when a MAC address changes.
		err = c.replaceKeys(limited, from, before, addresses)
	}
	if err == nil {
		err = c.rename(limited, from, to)
		if err != nil && c.stopLateRestart(limited, from) {
			err = c.rename(limited, from, to)
		}
	}
	if err != nil {
		_, _, old := c.Incus.GetInstance(ctx, from)
		_, _, renamed := c.Incus.GetInstance(ctx, to)
		if !errors.Is(old, incus.ErrNotFound) || renamed != nil {
			return from, fmt.Errorf("could not rename %s to %s: %w", from, to, err)
		}
	}
	mask.Of(ctx).Renamed(from, to)
	if before == nil || !inventory.MayHaveRunCloudInit(before) {
		return to, nil
	}
	return to, c.restoreCloudInitID(limited, to, before, before.Config[inventory.CloudInitKey])
}

// replaceKeys applies config to an instance. It skips keys that are not set in before.Config.
func (c *Client) replaceKeys(ctx context.Context, name string, before *incus.Instance, config map[string]string) error {
	config = maps.Clone(config)
	maps.DeleteFunc(config, func(key, _ string) bool { return before.Config[key] == "" })
	if len(config) == 0 {
		return nil
	}
	if err := retry.WhileTemporary(ctx, c.Clock, func() error { return c.Tag(ctx, name, before.Description, config) }); err != nil {
		return fmt.Errorf("could not set %s of %s: %w", strings.Join(slices.Sorted(maps.Keys(config)), ", "), name, err)
	}
	return nil
}

func (c *Client) rename(ctx context.Context, from, to string) error {
	op, err := c.Incus.RenameInstance(ctx, from, to)
	if err != nil {
		return err
	}
	return op.Wait(ctx)
}
