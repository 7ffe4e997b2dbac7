package deploy

import (
	"cmp"
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
)

// This file verifies that folders on the server contain files before a stack starts on them, so that no service silently starts without its data.

// Folder is a folder that is expected to hold a service's existing data, and so must not be empty.
type Folder struct {
	Path    string
	Refusal error // the error to return if the folder is empty or missing
	// Node is the node to check; empty means the node with the stack's data. From is set if the service moves to Node from another node. The
	// folder may then be empty, provided that it is empty on From too.
	Node, From string
}

// CheckFolders returns the Refusal of the first folder that is empty or missing.
func (s Stack) CheckFolders(ctx context.Context, e *rollout.Engine, folders []Folder) error {
	if len(folders) == 0 {
		return nil
	}
	host, err := e.ToolboxHostFor(ctx, s.Services) // where a toolbox for these services runs
	if err != nil {
		return err
	}

	empty := map[string]map[string]bool{} // cached results, keyed by node and then by path
	isEmpty := func(node, path string) (bool, error) {
		if empty[node] != nil {
			return empty[node][path], nil
		}
		hostOnNode := host
		hostOnNode.Node = cmp.Or(node, host.Node)
		empty[node], err = emptyFolders(ctx, e, hostOnNode, folders)
		return empty[node][path], err
	}

	for _, folder := range folders {
		lacksFiles, err := isEmpty(folder.Node, folder.Path)
		wasEmptyBefore := false
		if err == nil && lacksFiles && folder.From != "" {
			wasEmptyBefore, err = isEmpty(folder.From, folder.Path)
		}
		if err != nil {
			return err
		}
		if lacksFiles && !wasEmptyBefore {
			return folder.Refusal
		}
	}
	return nil
}

// emptyFolders reports for the path of each folder whether it is empty or missing on a node. It looks through a toolbox, a temporary container that mounts
// the node's paths.
func emptyFolders(ctx context.Context, e *rollout.Engine, host toolbox.Host, folders []Folder) (map[string]bool, error) {
	all := map[string]bool{}
	return all, toolbox.Use(ctx, e.Instances(), host, func(tools *toolbox.Toolbox) error {
		for _, folder := range folders {
			empty, err := tools.IsEmpty(ctx, folder.Path)
			if err != nil && !errors.Is(err, toolbox.ErrMissing) {
				return err
			}
			all[folder.Path] = empty || err != nil
		}
		return nil
	})
}
