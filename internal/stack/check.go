package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// checker looks on the server for reasons to refuse the requests. A check only adds to found, so none depends on another.
type checker struct {
	facts
	deployment deploy.Stack
	server     reader

	found findings
}

// findings has the fields of Work that the checks give it.
type findings struct {
	warnings app.Warnings
	folders  []deploy.Folder
	shared   []deploy.Folder
	move     *move.Move
}

// check finds what the requests need of nodes and folders, and refuses those that would leave data behind.
func check(ctx context.Context, server reader, known facts, wanted requests) (findings, error) {
	c := &checker{facts: known, deployment: wanted.deployment, server: server}
	if c.cluster != nil {
		if err := c.checkMove(ctx); err != nil {
			return c.found, err
		}
	}

	err := cmp.Or(c.checkEnv(), c.checkAdoptions(ctx), wanted.storage.refusal, c.checkImportNodes(), c.checkOfflineNodes(ctx))
	c.found.warnings.Add(wanted.storage.warnings...)
	if err != nil {
		return c.found, err
	}

	err = c.checkVolumes(ctx, wanted.remounts)
	return c.found, err
}

// checkEnv refuses to go on without the variables of .env. Git often ignores that file, so another clone lacks it.
func (f facts) checkEnv() error {
	env := f.Project.Env
	if !env.Missing || !f.change.GetsInstances() {
		return nil
	}

	for _, s := range f.now.Sorted() {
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
