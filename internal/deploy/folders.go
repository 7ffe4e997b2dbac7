package deploy

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
)

// Folder is a path of the server that takes the place of data, and so must have files.
type Folder struct {
	Path    string
	Refusal error // if it has none
}

// CheckFolders returns the Refusal of the first folder without files.
func (s Stack) CheckFolders(ctx context.Context, e *rollout.Engine) error {
	if len(s.Folders) == 0 {
		return nil
	}
	at, err := e.PlaceLike(ctx, s.Services)
	if err != nil {
		return err
	}
	return toolbox.Use(ctx, e.Instances(), at, func(tools *toolbox.Toolbox) error {
		for _, folder := range s.Folders {
			empty, err := tools.IsEmpty(ctx, folder.Path)
			if empty || errors.Is(err, toolbox.ErrMissing) {
				return folder.Refusal
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}
