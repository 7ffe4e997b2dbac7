package workload

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// learnLimit is the time to read the secrets of one instance.
const learnLimit = 30 * time.Second

// LearnSecrets gives the Mask of a call a mask.Learn that has read the instance.
func (r *Base) LearnSecrets(ctx context.Context, learn func(context.Context, *incus.Instance) bool) {
	mask.Of(ctx).LearnWith(func(ctx context.Context, name string) bool {
		ctx, stop := retry.Detached(ctx, learnLimit)
		defer stop()

		raw, _, err := r.Connection.Client.GetInstance(ctx, name)
		return err == nil && learn(ctx, raw)
	})
}

// hideSecrets gives the Mask of a call the variables of the previous and the present configuration. Either may be nil.
func (r *Resource) hideSecrets(ctx context.Context, before, now *Draft) {
	m := mask.Of(ctx)
	drafts := slices.DeleteFunc([]*Draft{now, before}, func(d *Draft) bool { return d == nil })
	for _, d := range drafts {
		m.Public(d.Want.App.Name, d.Want.App.Image, d.Want.App.Devices, d.Want.App.Named())
	}
	for _, d := range drafts {
		m.Variables(d.Want.App.Environment)
		for _, key := range slices.Sorted(maps.Keys(d.Want.Overrides)) {
			m.Variables(d.Want.Overrides[key].Environment)
		}
	}

	r.LearnSecrets(ctx, func(ctx context.Context, raw *incus.Instance) bool {
		isOwn := before != nil && raw.Config[app.KeyApp] == before.Want.App.Name
		if isOwn && before.Want.App.SecretsVersion == "" {
			return true
		}
		return raw.Config[app.KeyStack] == "" && r.learnFromInstance(ctx, raw) && r.hasSecretsOfType(ctx, raw, now)
	})
}

// learnFromInstance gives the Mask the variables and the user-defined secrets of an instance, which may be that of an upstream.
func (r *Resource) learnFromInstance(ctx context.Context, raw *incus.Instance) bool {
	m, instances := mask.Of(ctx), r.Connection.Engine.Instances()
	for _, key := range slices.Sorted(maps.Keys(raw.Config)) {
		if name, is := strings.CutPrefix(key, "environment."); is {
			m.Variable(name, raw.Config[key], false)
		}
	}

	for _, folder := range []string{renderer.SecretsPath, renderer.DeprecatedSecretsPath} {
		_, names, err := instances.ReadFile(ctx, raw.Name, strings.TrimSuffix(folder, "/"))
		if err != nil {
			return false
		}
		for _, name := range names {
			value, _, err := instances.ReadFile(ctx, raw.Name, folder+name)
			if err != nil {
				return false
			}
			m.Secret(name, value)
		}
	}
	return true
}

// hasSecretsOfType reports whether the secrets that an App type puts into its own files match the configuration, which may be nil.
func (r *Resource) hasSecretsOfType(ctx context.Context, raw *incus.Instance, now *Draft) bool {
	kind, err := r.Connection.Engine.Types.Get(raw.Config[app.KeyType])
	if err != nil {
		return false
	}
	if len(kind.Type().Secrets) == 0 {
		return true
	}
	if now == nil || now.Want.App.Name != raw.Config[app.KeyApp] {
		return false
	}

	compared := 0
	spec := now.Render()[raw.Config[app.KeyReplica]].Spec
	for _, f := range slices.Concat(spec.Files, spec.InPlace.Files) {
		if !f.Secret || renderer.IsUserSecret(f) {
			continue
		}
		content, _, err := r.Connection.Engine.Instances().ReadFile(ctx, raw.Name, f.Path)
		if err != nil || content != f.Content {
			return false
		}
		compared++
	}
	return compared > 0
}
