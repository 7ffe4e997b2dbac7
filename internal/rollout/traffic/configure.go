package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// configureTries limits the attempts of Configure, which retries after a conflicting change or a lost response.
const configureTries = 5

// Wanted is a new configuration for an instance. The instance's tags don't contain it yet.
type Wanted struct {
	App     renderer.App
	Binding string              // settings from which the files are generated, see renderer.Binding
	Keep    inventory.Upstreams // upstream addresses to configure; nil to look up the current addresses
}

// Configure gives an instance the current addresses of its upstreams and records them in its tags. A stopped instance picks them up when it
// starts. If want is nil, the files are rendered from the settings in the tags. Configure returns the upstreams now in use, or nil if they
// are unknown.
func (u *Upstreams) Configure(ctx context.Context, name, instance string, want *Wanted) (inventory.Upstreams, error) {
	done, err := u.Process.take(ctx, name)
	if err != nil {
		return nil, err
	}
	defer done()
	changed := false
	for try := 1; ; try++ {
		now, err := u.configure(ctx, instance, want, &changed)
		again := errors.Is(err, incus.ErrPrecondition) || errors.Is(err, incus.ErrOutcomeUnknown) || errors.Is(err, incus.ErrBusy)
		if !again || try == configureTries || ctx.Err() != nil || u.Clock.Sleep(ctx, retry.BusyDelay) != nil {
			return now, err
		}
	}
}

// configure is a single attempt of Configure. It sets *changed before writing any file, so that a retry knows the tags may be stale.
func (u *Upstreams) configure(ctx context.Context, instance string, want *Wanted, changed *bool) (inventory.Upstreams, error) {
	raw, etag, err := u.Incus.GetInstance(ctx, instance)
	if err != nil {
		return nil, err
	}
	tags, _, err := app.ParseTags(raw.Config)
	if err != nil {
		return nil, err
	}
	d, kind, err := u.dependentOf(raw.Config, tags)
	if want != nil && kind != nil {
		d.app, d.binding, err = want.App, want.Binding, nil
	}
	if err != nil {
		return nil, err
	}
	names := append(d.app.Named(), tags.App)
	slices.Sort(names)
	seen, err := u.read(ctx, slices.Compact(names))
	if err != nil {
		return nil, err
	}
	now := seen.upstreams(d.app, d.was)
	if want != nil && want.Keep != nil {
		now = want.Keep
	}
	if want == nil && !d.interrupted && !*changed && len(now.Differing(d.was)) == 0 {
		return now, nil
	}
	update := configured{Upstreams: u, kind: kind, app: d.app, replica: tags.Replica, target: renderer.Target{Instance: instance}}
	if _, i := seen.apps[tags.App].Find(instance); i != nil {
		update.target = health.TargetOf(i)
	}
	if raw.Status != incus.StatusStopped && !raw.Running() {
		return nil, fmt.Errorf("the instance is %s: start or stop it first", raw.Status)
	}
	u.Log(ctx, "update the upstreams of "+instance, map[string]any{"upstreams": now})
	if etag, err = u.begin(ctx, raw, now, etag); err != nil {
		return nil, err
	}
	*changed = true
	switch {
	case !raw.Running():
		err = update.push(ctx, now, want != nil)
	case want != nil:
		err = update.load(ctx, now, true) // the caller runs the health check
	default:
		err = update.change(ctx, d.was, now)
	}
	if err != nil {
		return nil, err
	}
	note := map[string]string{app.KeyUpstreams: now.Text(), app.KeyBinding: d.binding, app.KeyLoading: ""}
	if len(now) == 0 {
		note[app.KeyUpstreams] = "" // the instance has no upstreams any more
	}
	return now, u.tag(ctx, raw, note, etag)
}

// begin records the pending upstream addresses in the instance's tags, so that a later apply can detect an interrupted update. It returns
// the new ETag.
func (u *Upstreams) begin(ctx context.Context, raw *incus.Instance, to inventory.Upstreams, etag string) (string, error) {
	if err := u.tag(ctx, raw, map[string]string{app.KeyLoading: to.Text()}, etag); err != nil {
		return "", err
	}
	now, etag, err := u.Incus.GetInstance(ctx, raw.Name)
	if err == nil && now.Config[app.KeyLoading] != to.Text() {
		err = fmt.Errorf("another run is configuring the instance: %w", incus.ErrPrecondition)
	}
	return etag, err
}

func (u *Upstreams) tag(ctx context.Context, raw *incus.Instance, config map[string]string, etag string) error {
	if err := u.Incus.PatchInstance(ctx, raw.Name, incus.InstancePatch{Config: config, Description: &raw.Description}, etag); err != nil {
		return fmt.Errorf("could not write the provider's metadata to the instance: %w", err)
	}
	return nil
}

// Files renders the reloadable files of a new instance, and also returns the upstream replicas listed in them. The caller must already have
// applied the replica's overrides to the App.
func (u *Upstreams) Files(ctx context.Context, kind renderer.Renderer, a renderer.App, replica string) ([]renderer.File, inventory.Upstreams, error) {
	now, err := u.Current(ctx, a)
	if err != nil {
		return nil, nil, err
	}
	spec, err := configured{Upstreams: u, kind: kind, app: a, replica: replica}.render(now)
	return spec.InPlace.Files, now, err
}

// Recheck reconfigures a new instance if another apply changed its upstream addresses while its files were being pushed. `files` holds the
// upstream replicas listed in the pushed files, as returned by Files.
func (u *Upstreams) Recheck(ctx context.Context, instance string, files inventory.Upstreams, want *Wanted) error {
	raw, _, err := u.Incus.GetInstance(ctx, instance)
	if err != nil {
		return err
	}
	if _, interrupted := raw.Config[app.KeyLoading]; !interrupted && raw.Config[app.KeyUpstreams] == files.Text() {
		return nil
	}
	_, err = u.Configure(ctx, want.App.Name, instance, want)
	return err
}

// configured is an instance whose upstream addresses are being updated.
type configured struct {
	*Upstreams
	kind    renderer.Renderer
	app     renderer.App
	replica string
	target  renderer.Target
}

func (c configured) render(to inventory.Upstreams) (renderer.Spec, error) {
	spec, err := c.kind.Desired(c.app.WithReplicas(to), app.Identity{App: c.app.Name, Replica: c.replica})
	if err != nil {
		return spec, fmt.Errorf("could not render the configuration files: %w", err)
	}
	return spec, nil
}

// files renders the files to write to the instance. Set `own` if the App's full configuration is available. Without it, the settings come from
// the instance's tags, which omit secrets, so the result has only the non-secret files that list upstream addresses.
func (c configured) files(to inventory.Upstreams, own bool) (renderer.Spec, error) {
	spec, err := c.render(to)
	if err != nil || own {
		return spec, err
	}
	without, err := c.render(nil)
	if err != nil {
		return spec, err
	}
	example := inventory.Upstreams{}
	for name, upstream := range c.app.Upstreams {
		example[name] = renderer.Upstream{App: upstream.App, Replicas: []renderer.UpstreamReplica{{Replica: "0", Instance: "example", Address: "192.0.2.1"}}}
	}
	with, err := c.render(example)
	if err != nil {
		return spec, err
	}
	spec.InPlace.Files = slices.DeleteFunc(spec.InPlace.Files, func(f renderer.File) bool {
		plain := contentOf(without, f.Path)
		return f.Secret || (plain == contentOf(with, f.Path) && plain == f.Content)
	})
	return spec, nil
}

func contentOf(spec renderer.Spec, path string) string {
	for _, f := range spec.InPlace.Files {
		if f.Path == path {
			return f.Content
		}
	}
	return ""
}

// push writes the files into a stopped instance.
func (c configured) push(ctx context.Context, to inventory.Upstreams, own bool) error {
	spec, err := c.files(to, own)
	if err != nil {
		return err
	}
	for _, file := range spec.InPlace.Files {
		if err := c.Machine.PushFile(ctx, c.target.Instance, file); err != nil {
			return fmt.Errorf("could not upload %s: %w", file.Path, err)
		}
	}
	return nil
}

// load reloads a running instance with the new files.
func (c configured) load(ctx context.Context, to inventory.Upstreams, own bool) error {
	reloader, ok := c.kind.(renderer.Reloader)
	if !ok {
		return fmt.Errorf("the App type %s can't reload its files. This is a bug in the provider, please report it", c.app.Type)
	}
	spec, err := c.files(to, own)
	if err != nil {
		return err
	}
	return reloader.Reload(ctx, c.Machine, c.app.WithReplicas(to), c.target.Instance, spec)
}

// change reloads a running instance with new upstream addresses, and rolls back if that makes it unhealthy.
func (c configured) change(ctx context.Context, from, to inventory.Upstreams) error {
	wasHealthy := c.check(ctx) == nil
	if err := c.load(ctx, to, false); err != nil {
		return err
	}
	if !wasHealthy || len(NamesWithout(to)) > 0 {
		return nil // skip the health check: it could fail even if the new addresses are correct
	}
	gate := health.Gate{Deadline: c.Clock.Now().Add(retry.ReloadTimeout)}
	if health.Wait(ctx, c.Clock, &gate, health.Every(retry.CheckInterval), c.check) == nil {
		return nil
	}
	err := fmt.Errorf("the instance became unhealthy with the new addresses; last error: %w", gate.Last())
	if from == nil {
		return err // can't roll back: the previous addresses are unknown
	}
	if back := c.load(ctx, from, false); back != nil {
		return fmt.Errorf("%w; restoring the old addresses failed too: %w", err, back)
	}
	return fmt.Errorf("%w; the instance uses the old addresses again", err)
}

func (c configured) check(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	return c.kind.Healthy(ctx, c.Look, c.app, c.target)
}

// UpstreamTags returns the tags that record a new instance's upstream configuration.
func UpstreamTags(binding string, to inventory.Upstreams) map[string]string {
	if binding == "" {
		return nil
	}
	return map[string]string{app.KeyBinding: binding, app.KeyUpstreams: to.Text()}
}

// NamesWithout returns the names of the upstreams that have no replica.
func NamesWithout(to inventory.Upstreams) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(to)), func(name string) bool { return len(to[name].Replicas) > 0 })
}
