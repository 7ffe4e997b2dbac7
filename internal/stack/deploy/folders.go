package deploy

import (
	"cmp"
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
)

// Folder is a path that takes the place of data, and so must have files.
type Folder struct {
	Path    string
	Refusal error // if it has none
	// Node has the folder; empty for the node with the data. With From, the folder may be empty if that node's is.
	Node, From string
}

// CheckFolders returns the Refusal of the first folder without files.
func (s Stack) CheckFolders(ctx context.Context, e *rollout.Engine, folders []Folder) error {
	if len(folders) == 0 {
		return nil
	}
	at, err := e.HostLike(ctx, s.Services)
	if err != nil {
		return err
	}
	empty := map[string]map[string]bool{} // by node and path
	isEmpty := func(node, path string) (bool, error) {
		if empty[node] != nil {
			return empty[node][path], nil
		}
		on := at
		on.Node = cmp.Or(node, at.Node)
		empty[node], err = emptyFolders(ctx, e, on, folders)
		return empty[node][path], err
	}
	for _, folder := range folders {
		lacksFiles, err := isEmpty(folder.Node, folder.Path)
		hadNone := false
		if err == nil && lacksFiles && folder.From != "" {
			hadNone, err = isEmpty(folder.From, folder.Path)
		}
		if err != nil {
			return err
		}
		if lacksFiles && !hadNone {
			return folder.Refusal
		}
	}
	return nil
}

// emptyFolders tells for each of the folders whether it is empty or missing on a node.
func emptyFolders(ctx context.Context, e *rollout.Engine, at toolbox.Host, folders []Folder) (map[string]bool, error) {
	all := map[string]bool{}
	return all, toolbox.Use(ctx, e.Instances(), at, func(tools *toolbox.Toolbox) error {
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
