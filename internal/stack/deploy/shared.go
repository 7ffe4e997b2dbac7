package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Shared describes the folders in shared_storage that an apply needs.
type Shared struct {
	Export string
	Nodes  []string // all must have the same files there
	// Both lists are empty unless there is a new folder, or a replica on another node.
	New  []string // the folders that are created if they are missing, each after its parent
	Used []string // those that have had data
}

// ProvideShared creates the new folders in shared storage, but only in one that all nodes have. So a node without the mount lacks them, and Incus
// starts no instance there.
func (s Stack) ProvideShared(ctx context.Context, e *rollout.Engine) error {
	if len(s.Shared.New)+len(s.Shared.Used) == 0 {
		return nil
	}

	first := s.Shared.Nodes[0]
	probe := path.Join(s.Shared.Export, ".homelab-ops-probe-"+rand.Text())
	if err := s.inShared(ctx, e, first, func(in toolbox.Storage) error { return in.Do(ctx, launcher.Mkdir, probe) }); err != nil {
		return err
	}
	unseen := s.findProbe(ctx, e, probe)

	return s.inShared(ctx, e, first, func(in toolbox.Storage) error {
		if err := cmp.Or(unseen, in.Do(ctx, launcher.Rmdir, probe)); err != nil {
			return err
		}
		return s.Shared.provide(ctx, in)
	})
}

// findProbe returns an error unless the other nodes see a folder that the first one has created.
func (s Stack) findProbe(ctx context.Context, e *rollout.Engine, probe string) error {
	for _, node := range s.Shared.Nodes[1:] {
		err := s.inShared(ctx, e, node, func(in toolbox.Storage) error {
			missing, err := in.Is(ctx, launcher.Missing, probe)
			if missing {
				return fmt.Errorf("%w: node %s doesn't see what node %s writes to %s. Mount the same storage there on each node, "+
					"or put a node without it into drain_nodes", inventory.ErrRefused, node, s.Shared.Nodes[0], s.Shared.Export)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s Shared) provide(ctx context.Context, in toolbox.Storage) error {
	for _, folder := range s.Used {
		missing, err := in.Is(ctx, launcher.Missing, folder)
		if err != nil {
			return err
		}
		if missing {
			return fmt.Errorf("%w: the stack has had data in %s, which is missing. Mount the storage that has it. "+
				"To start without that data, create the folder, with the mode 777", inventory.ErrRefused, folder)
		}
	}

	for _, folder := range s.New {
		if err := in.Do(ctx, launcher.Provide, folder); err != nil {
			return err
		}
	}
	return nil
}

// CheckShared is CheckFolders for folders in shared storage.
func (s Stack) CheckShared(ctx context.Context, e *rollout.Engine, folders []Folder) error {
	if len(folders) == 0 {
		return nil
	}

	return s.inShared(ctx, e, s.Shared.Nodes[0], func(in toolbox.Storage) error {
		for _, folder := range folders {
			empty, err := in.Is(ctx, launcher.Empty, folder.Path)
			if err != nil {
				return err
			}
			if empty {
				return folder.Refusal
			}
		}
		return nil
	})
}

func (s Stack) inShared(ctx context.Context, e *rollout.Engine, node string, use func(toolbox.Storage) error) error {
	at, err := e.HostLike(ctx, s.Services)
	if err != nil {
		return err
	}
	at.Node = node

	err = toolbox.UseStorage(ctx, e.Instances(), at, s.Shared.Export, use)
	if err == nil || ctx.Err() != nil || retry.Temporary(err) || errors.Is(err, inventory.ErrRefused) {
		return err
	}
	return fmt.Errorf("%w: %s on node %s: %w. Each node must be able to mount it and to write there; see %sguides/storage.md#shared-storage",
		inventory.ErrRefused, s.Shared.Export, node, err, app.Manual)
}
