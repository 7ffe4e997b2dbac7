package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file prepares the folders of a stack in shared_storage, a file system that the user has mounted at the same path on every node.

// Shared describes the folders in shared_storage that an apply needs.
type Shared struct {
	Export         string   // the path of the shared storage
	Nodes          []string // the nodes that must all see the same files in Export
	Volumes        []SharedVolume
	NewFolders     []string // the folders to create if they are missing, parents first
	HasNewReplica  bool     // a replica that uses the storage is created or changes its node
	StartsInstance bool     // the apply starts an instance; otherwise it can't do harm, and problems are only warnings
}

// ProvideShared checks that the folders in shared storage hold the expected data, and creates the new folders. Each folder has a mark, an ID that
// tells whose data it holds, and checked lists the volumes with the marks that were found.
//
// If the apply starts no instance, ProvideShared returns a problem as a warning instead of an error.
//
// Before it creates folders, it verifies that all nodes see the same storage, by creating a probe folder on one node and looking for it on the others. The
// folders thus never exist on a node that lacks the mount, and Incus can't start an instance there.
func (s Stack) ProvideShared(ctx context.Context, e *rollout.Engine) (checked []SharedVolume, warnings app.Warnings, err error) {
	if len(s.Shared.Volumes) == 0 {
		return nil, nil, nil
	}

	first := s.Shared.Nodes[0]
	probe := path.Join(s.Shared.Export, ".homelab-ops-probe-"+rand.Text())
	needsProbe := s.Shared.HasNewReplica || len(s.Shared.NewFolders) > 0
	err = s.withSharedStorage(ctx, e, first, func(storage toolbox.Storage) error {
		checked, warnings, err = compareMarks(ctx, storage, s.Shared.Volumes)
		if err != nil || !needsProbe {
			return err
		}
		return storage.Do(ctx, launcher.Mkdir, probe)
	})
	if err == nil && needsProbe {
		err = s.createFolders(ctx, e, probe)
	}

	if err != nil && !s.Shared.StartsInstance && ctx.Err() == nil {
		cause := strings.TrimPrefix(err.Error(), inventory.ErrRefused.Error()+": ")
		return nil, app.Warnings{app.Warningf("The next update will fail", "%s.", cause)}, nil
	}
	return checked, warnings, err
}

// createFolders creates the new folders if all nodes see the probe folder. It removes the probe folder in any case.
func (s Stack) createFolders(ctx context.Context, e *rollout.Engine, probe string) error {
	probeErr := s.findProbe(ctx, e, probe)

	return s.withSharedStorage(ctx, e, s.Shared.Nodes[0], func(storage toolbox.Storage) error {
		if err := cmp.Or(probeErr, storage.Do(ctx, launcher.Rmdir, probe)); err != nil {
			return err
		}
		for _, folder := range s.Shared.NewFolders {
			if err := storage.Do(ctx, launcher.Provide, folder); err != nil {
				return err
			}
		}
		return nil
	})
}

// findProbe returns an error unless the other nodes see the probe folder that the first node has created.
func (s Stack) findProbe(ctx context.Context, e *rollout.Engine, probe string) error {
	for _, node := range s.Shared.Nodes[1:] {
		err := s.withSharedStorage(ctx, e, node, func(storage toolbox.Storage) error {
			missing, err := storage.Is(ctx, launcher.Missing, probe)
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

// CheckShared verifies that none of the given folders in shared storage is empty. For the first empty one, it returns the error in its field Refusal.
func (s Stack) CheckShared(ctx context.Context, e *rollout.Engine, folders []Folder) error {
	if len(folders) == 0 {
		return nil
	}

	return s.withSharedStorage(ctx, e, s.Shared.Nodes[0], func(storage toolbox.Storage) error {
		for _, folder := range folders {
			empty, err := storage.Is(ctx, launcher.Empty, folder.Path)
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

// withSharedStorage calls use with access to the shared storage as the given node sees it. The access goes through a toolbox, a temporary
// container on that node. A permanent error is reported as inventory.ErrRefused, with advice.
func (s Stack) withSharedStorage(ctx context.Context, e *rollout.Engine, node string, use func(toolbox.Storage) error) error {
	host, err := e.ToolboxHostFor(ctx, s.Services)
	if err != nil {
		return err
	}
	host.Node = node

	err = toolbox.UseStorage(ctx, e.Instances(), host, s.Shared.Export, use)
	if err == nil || ctx.Err() != nil || retry.Temporary(err) || errors.Is(err, inventory.ErrRefused) {
		return err
	}
	return fmt.Errorf("%w: %s on node %s: %w. Each node must be able to mount it and to write there; see %sguides/storage.md#shared-storage",
		inventory.ErrRefused, s.Shared.Export, node, err, app.ManualURL)
}
