package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// findings collects the results of the checks, which Inspect copies into Work. Checks only add to it, so no check depends on another.
type findings struct {
	warnings              app.Warnings
	foldersToVerify       []deploy.Folder // server folders in which the apply must find files
	sharedFoldersToVerify []deploy.Folder // the same, in shared storage
	move                  *move.Move      // the move of the stack's volumes to another node; nil on a standalone server
}

// check validates the requests before anything is modified. It returns an error if the change is unsafe, for example because a service would lose
// access to its data. It also collects warnings, the folders that the apply must verify, and any move of data to another node.
func check(ctx context.Context, e *rollout.Engine, files fileReader, serverFacts facts, wanted requests) (found findings, err error) {
	deployment := wanted.deployment
	nodes := nodeChecker{
		change: serverFacts.change, builder: serverFacts.builder, deployed: serverFacts.deployed, deployment: deployment, engine: e, findings: &found,
	}
	if serverFacts.builder.cluster != nil {
		if err := nodes.checkMove(ctx); err != nil {
			return found, err
		}
	}

	adoptionWarnings, adoptionErr := checkAdoptions(ctx, e, serverFacts.change, serverFacts.deployed, deployment.Pools)
	found.warnings.Add(slices.Concat(adoptionWarnings, wanted.storage.warnings)...)
	err = cmp.Or(serverFacts.checkEnv(), adoptionErr, wanted.storage.refusal, nodes.checkImportNodes(), nodes.checkOfflineNodes(ctx, serverFacts.nodes),
		checkVolumeNames(serverFacts.builder, serverFacts.deployed.volumes, deployment.Services), serverFacts.change.checkFixedAddresses(),
		serverFacts.checkVPNs())
	if err != nil {
		return found, err
	}

	socketWarnings, err := serverFacts.checkSecretLabels(ctx, e)
	if err != nil {
		return found, err
	}
	found.warnings.Add(socketWarnings...)

	mounts := mountChecker{facts: serverFacts, imports: deployment.Imports, files: files, findings: &found}
	if err := mounts.checkRemounts(ctx, wanted.remounts); err != nil {
		return found, err
	}
	found.warnings.Add(unmountedFolderWarnings(serverFacts.deployed, serverFacts.change.Services, deployment.Imports)...)
	found.warnings.Add(removedReplicaWarnings(serverFacts.deployed, serverFacts.change.Services)...)
	found.warnings.Add(serverFacts.leftoverVolumeWarnings()...)
	err = mounts.checkSubpaths(ctx)
	return found, err
}

// checkEnv rejects new instances if the .env file is missing and the running stack uses variables from it that are now unset. The file is often
// ignored by Git, so another clone of the configuration may lack it.
func (f facts) checkEnv() error {
	env := f.builder.Project.Env
	if !env.Missing || !f.change.GetsNewInstances() {
		return nil
	}

	for _, s := range f.deployed.services.Sorted() {
		if s.record == nil {
			continue
		}
		fromEnvFile := slices.Clone(s.record.EnvFileVars) // as of the last apply, which stored this record on the service's instances
		nowUnset := slices.DeleteFunc(fromEnvFile, func(name string) bool { return !slices.Contains(env.Unset, name) })
		if len(nowUnset) > 0 {
			return fmt.Errorf("%w: %s is missing here, but the running stack has %s from it. Copy the file here, also to apply a saved plan. "+
				"To go on without these variables, create an empty one", inventory.ErrRefused, env.File, inventory.Joined(nowUnset))
		}
	}
	return nil
}

// refuse returns a validation error that wraps inventory.ErrRefused.
func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", inventory.ErrRefused, fmt.Sprintf(format, args...))
}
