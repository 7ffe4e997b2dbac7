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

// findings has the fields of Work that the checks give it. A check only adds to them, so none depends on another.
type findings struct {
	warnings app.Warnings
	folders  []deploy.Folder
	shared   []deploy.Folder
	move     *move.Move
}

// check finds what the requests need of nodes and folders, and refuses those that would leave data behind.
func check(ctx context.Context, e *rollout.Engine, files fileReader, known facts, wanted requests) (found findings, err error) {
	d := wanted.deployment
	nodes := nodeChecker{change: known.change, resolved: known.resolved, deployed: known.deployed, deployment: d, engine: e, found: &found}
	if known.resolved.cluster != nil {
		if err := nodes.checkMove(ctx); err != nil {
			return found, err
		}
	}

	ofAdoptions, unadoptable := checkAdoptions(ctx, e, known.change, known.deployed, d.Pools)
	found.warnings.Add(slices.Concat(ofAdoptions, wanted.storage.warnings)...)
	err = cmp.Or(known.checkEnv(), unadoptable, wanted.storage.refusal, nodes.checkImportNodes(), nodes.checkOfflineNodes(ctx, known.nodes),
		checkVolumeNames(known.resolved, known.deployed.volumes, d.Services), known.change.checkFixedAddresses())
	if err != nil {
		return found, err
	}

	ofSocket, err := known.checkSecretLabels(ctx, e)
	if err != nil {
		return found, err
	}
	found.warnings.Add(ofSocket...)

	mounts := mountChecker{facts: known, imports: d.Imports, files: files, found: &found}
	if err := mounts.checkRemounts(ctx, wanted.remounts); err != nil {
		return found, err
	}
	found.warnings.Add(leftFolderNotices(known.deployed, known.change.Services, d.Imports)...)
	found.warnings.Add(leftReplicaNotices(known.deployed, known.change.Services)...)
	found.warnings.Add(known.leftVolumeNotices()...)
	err = mounts.checkParts(ctx)
	return found, err
}

// checkEnv refuses to go on without the variables of .env. Git often ignores that file, so another clone lacks it.
func (f facts) checkEnv() error {
	env := f.resolved.Project.Env
	if !env.Missing || !f.change.GetsInstances() {
		return nil
	}

	for _, s := range f.deployed.now.Sorted() {
		if s.record == nil {
			continue
		}
		lost := slices.DeleteFunc(slices.Clone(s.record.Env), func(name string) bool { return !slices.Contains(env.Unset, name) })
		if len(lost) > 0 {
			return fmt.Errorf("%w: %s is missing here, but the running stack has %s from it. Copy the file here, also to apply a saved plan. "+
				"To go on without these variables, create an empty one", inventory.ErrRefused, env.File, inventory.Joined(lost))
		}
	}
	return nil
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", inventory.ErrRefused, fmt.Sprintf(format, args...))
}
