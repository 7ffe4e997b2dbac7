package workload

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file tells the mask.Mask of the current call which values to hide in errors, warnings and logs. Messages may quote the output of an instance, whose
// secrets can differ from those in the configuration. They are therefore read from the instance on demand. If that fails, the Mask withholds the output.

// readSecretsTimeout is the timeout for reading the secrets of one instance.
const readSecretsTimeout = 30 * time.Second

// LearnSecrets sets the callback that the call's Mask uses before it quotes the output of an instance. The callback fetches the instance and passes it to
// learn, which must register the instance's secrets and report whether it has found all of them. If it hasn't, the list in a service's container is read.
func (r *Base) LearnSecrets(ctx context.Context, learn func(context.Context, *incus.Instance) bool) {
	mask.Of(ctx).LearnWith(func(ctx context.Context, name string) bool {
		ctx, stop := retry.Detached(ctx, readSecretsTimeout)
		defer stop()

		raw, _, err := r.Connection.Client.GetInstance(ctx, name)
		return err == nil && (learn(ctx, raw) || r.Connection.Engine.Instances().LearnSecrets(ctx, name))
	})
}

// hideSecrets registers the environment variables of the previous and the current configuration with the call's Mask, and sets up the reading of secrets
// from instances. Either configuration may be nil.
func (r *Resource) hideSecrets(ctx context.Context, before, current *Draft) {
	m := mask.Of(ctx)
	drafts := slices.DeleteFunc([]*Draft{current, before}, func(d *Draft) bool { return d == nil })
	// Plans show names, images and devices anyway. Register them first, so that a variable with such a value is not hidden.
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
		// The instance belongs either to this App, or to an upstream: an App that this one depends on.
		isOwn := before != nil && raw.Config[app.KeyApp] == before.Want.App.Name
		if isOwn && before.Want.App.SecretsVersion == "" {
			return true // the instance was deployed without secrets
		}
		isInStack := raw.Config[app.KeyStack] != "" // only package stack can read a service's secrets, so its output is withheld here
		return !isInStack && r.Connection.Engine.Instances().LearnAppSecrets(ctx, raw) && r.knowsTypeSecrets(ctx, raw, current)
	})
}

// knowsTypeSecrets reports whether the Mask knows the secrets that the instance's App type writes into its own files. That is the case if the type has no
// secrets, or if those files are identical to the files rendered from the current configuration, which may be nil.
func (r *Resource) knowsTypeSecrets(ctx context.Context, raw *incus.Instance, current *Draft) bool {
	appType, err := r.Connection.Engine.Types.Get(raw.Config[app.KeyType])
	if err != nil {
		return false
	}
	if len(appType.Type().Secrets) == 0 {
		return true
	}
	if current == nil || current.Want.App.Name != raw.Config[app.KeyApp] {
		return false
	}

	compared := 0
	// spec.InPlace.Files are the files that can change without replacing the instance.
	spec := current.Render()[raw.Config[app.KeyReplica]].Spec
	for _, f := range slices.Concat(spec.Files, spec.InPlace.Files) {
		if !f.Secret || renderer.IsUserSecret(f) { // LearnAppSecrets has already read the user-defined secrets
			continue
		}
		content, _, err := r.Connection.Engine.Instances().ReadFile(ctx, raw.Name, f.Path)
		if err != nil || content != f.Content {
			return false
		}
		compared++
	}
	return compared > 0 // without any comparison, nothing shows that the instance has the current secrets
}
