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

// Shared describes the folders in shared_storage that an apply needs.
type Shared struct {
	Export  string
	Nodes   []string // all must have the same files there
	Volumes []SharedVolume
	New     []string // the folders that are created if they are missing, each after its parent
	Arrives bool     // a replica starts on a node that has not had one
	Starts  bool     // any instance starts. Otherwise the apply can't make anything worse, and only warns.
}

// ProvideShared compares the marks in shared storage, and then creates the new folders, but only in a storage that all nodes have. So a node
// without the mount lacks them, and Incus starts no instance there. It returns the volumes that it has found in order.
func (s Stack) ProvideShared(ctx context.Context, e *rollout.Engine) (checked []SharedVolume, warnings app.Warnings, err error) {
	if len(s.Shared.Volumes) == 0 {
		return nil, nil, nil
	}

	first := s.Shared.Nodes[0]
	probe := path.Join(s.Shared.Export, ".homelab-ops-probe-"+rand.Text())
	probes := s.Shared.Arrives || len(s.Shared.New) > 0
	err = s.inShared(ctx, e, first, func(in toolbox.Storage) error {
		checked, warnings, err = compareMarks(ctx, in, s.Shared.Volumes)
		if err != nil || !probes {
			return err
		}
		return in.Do(ctx, launcher.Mkdir, probe)
	})
	if err == nil && probes {
		err = s.createFolders(ctx, e, probe)
	}

	if err != nil && !s.Shared.Starts && ctx.Err() == nil {
		cause := strings.TrimPrefix(err.Error(), inventory.ErrRefused.Error()+": ")
		return nil, app.Warnings{app.Warningf("The next update will fail", "%s.", cause)}, nil
	}
	return checked, warnings, err
}

// createFolders removes the probe in any case.
func (s Stack) createFolders(ctx context.Context, e *rollout.Engine, probe string) error {
	unseen := s.findProbe(ctx, e, probe)

	return s.inShared(ctx, e, s.Shared.Nodes[0], func(in toolbox.Storage) error {
		if err := cmp.Or(unseen, in.Do(ctx, launcher.Rmdir, probe)); err != nil {
			return err
		}
		for _, folder := range s.Shared.New {
			if err := in.Do(ctx, launcher.Provide, folder); err != nil {
				return err
			}
		}
		return nil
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
