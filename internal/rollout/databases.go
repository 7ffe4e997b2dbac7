package rollout

import (
	"cmp"
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file guards against database images, such as postgres or mariadb, that don't find their existing data and start with an empty database
// instead. The checks themselves are in package database.

// CheckEarlierData returns an error if the App's image could not open the database in a restore point or a backup. digest selects a build of the
// image, and is empty for the latest build. volumes maps each volume's name to the tags that the volume had at that time.
//
// If the image's configuration can't be read, CheckEarlierData returns nil. checkDatabase still checks the instance after it has started.
func (e *Engine) CheckEarlierData(ctx context.Context, want plan.Request, digest string, volumes map[string]map[string]string) error {
	name, inRegistry := image.RegistryName(want.App.Image, e.Remotes)
	if !inRegistry || e.Registry == nil || len(want.App.Volumes) == 0 {
		return nil
	}
	server, err := e.Incus.GetServer(ctx)
	if err != nil {
		return nil
	}

	name.Reference = cmp.Or(digest, name.Reference)
	config, err := e.Registry.Config(ctx, name, server.Environment.Architectures...)
	if err != nil {
		return nil
	}
	return database.CheckEarlier(want, config.Env, volumes)
}
