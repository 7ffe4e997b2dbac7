package stack

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// live completes a change with what the server and the registries say. A plan takes only warnings and errors from it.
type live struct {
	*change
	connection *connection.Connection
	engine     *rollout.Engine
	arguments  string // see record

	now     services
	volumes map[string]volume.Stored
	stack   rollout.Stack
	gates   []string // the health check of each service that gets a new instance
	unread  []error  // images whose configuration is unknown
}

// read sets l.stack. It returns inventory.ErrRefused or inventory.ErrExists for a change that must not be applied.
func (l *live) read(ctx context.Context) (err error) {
	server, err := l.engine.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	if l.now, err = observe(ctx, l.engine, l.input.Name, nil); err != nil {
		return err
	}
	unfinished := func(s *service) bool { return s.seen.Unfinished() }
	if l.state == nil && !l.now.empty() && !slices.ContainsFunc(l.now.sorted(), unfinished) {
		return fmt.Errorf("%w: a stack of this name already exists. To manage it, run `terraform import homelabops_stack.<name> %s`. "+
			"Otherwise choose another name", inventory.ErrExists, l.input.Name)
	}
	pools := []string{l.StoragePool.ValueString()}
	for _, s := range l.now {
		pools = append(pools, s.seen.MountedPools()...)
	}
	if l.volumes, err = l.engine.StackVolumes(ctx, l.input.Name, pools); err != nil {
		return err
	}
	if server.Environment.ServerClustered {
		if err := l.checkNode(ctx); err != nil {
			return err
		}
	}
	l.stack = rollout.Stack{Network: l.network, Names: map[string]string{}, Former: l.now.names(), Copied: map[string]string{}}
	for n, s := range l.steps {
		if !s.removed() {
			if err := l.add(ctx, n, s, server.Environment.Architectures); err != nil {
				return fmt.Errorf("service %q: %w", s.name, err)
			}
		}
	}
	return l.addRemoved()
}

// facts returns what the image of a service says. Only a new image needs the registry.
func (l *live) facts(ctx context.Context, s *step, architectures []string) (compose.Image, error) {
	name, digest := s.want.App.Image, s.want.Expected.Digest
	if b := s.before; b != nil && b.Image == name && b.Facts.Digest != "" && s.moved == nil {
		return b.Facts, nil
	}
	at, ok := image.RegistryName(name, l.connection.Remotes)
	if !ok || l.engine.Registry == nil {
		return compose.Image{}, errors.New("it is in no container registry")
	}
	at.Reference = cmp.Or(digest, at.Reference)
	config, err := l.engine.Registry.Config(ctx, at, architectures...)
	if err != nil {
		return compose.Image{}, err
	}
	return compose.ImageOf(config), nil
}

// add adds the request for a service.
func (l *live) add(ctx context.Context, order int, s *step, architectures []string) error {
	want, now := s.want, l.now[s.want.App.Name]
	if now == nil {
		seen, err := l.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err != nil {
			return err
		}
		if replica.First(seen) != nil {
			return fmt.Errorf("%w: App %q belongs to another resource. Rename it, or choose another name for the stack", inventory.ErrExists, want.App.Name)
		}
		now = &service{seen: seen}
	}
	facts, err := l.facts(ctx, s, architectures)
	if err != nil {
		l.unread = append(l.unread, fmt.Errorf("service %q: could not read the configuration of image %q: %w", s.name, want.App.Image, err))
	}
	if s.before != nil && !l.restores() {
		if err := s.before.Facts.CheckStep(s.name, facts, l.overrides[s.name].version); err != nil {
			return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
		}
	}
	var gate string
	if want.DesiredState, gate = l.desired(*s.service, facts); s.plan.Has(plan.Create, plan.Replace) && facts.Digest != "" {
		l.gates = append(l.gates, fmt.Sprintf("%s is healthy if %s.", s.name, gate))
	}
	record := newRecord(l.draft, *s.service, order, facts, want.DesiredState)
	record.Arguments, want.RestorePoint = l.arguments, s.want.RestorePoint
	want.Arguments, want.Ended, want.Prior.New = record.text(), now.Ended, replica.First(now.seen) == nil
	l.placeVolumes(&want.App, record)
	want.App = l.withSecrets(want.App)
	if now.rendered != nil {
		want.Prior.Config = new(now.record.Config.load())
		want.Prior.Config.App = l.withFormerSecrets(want.Prior.Config.App)
	}
	if want.Expected.Fingerprint == "" && !l.restores() {
		want.Expected.Digest = cmp.Or(want.Expected.Digest, facts.Digest) // the tag may move at any time
	}
	if l.state != nil { // an interrupted creation may have left instances that the plan doesn't know
		want.Expected.Instances, want.Expected.Generations = s.plan.Instances(), map[string]int{}
		for _, t := range s.plan.Tasks {
			want.Expected.Generations[t.Replica.Key] = t.Generation
		}
	}
	for _, alias := range record.Aliases {
		l.stack.Names[alias] = s.plan.Tasks[0].Instance
	}
	l.stack.Services = append(l.stack.Services, want)
	return nil
}

func (l *live) withSecrets(a renderer.App) renderer.App {
	if a.Variables = l.secrets; a.Health != nil && a.Health.Exec != nil {
		probe := *a.Health.Exec
		probe.Command, probe.Shown = a.Reveal(probe.Command...), "healthcheck" // a value from .env may be a password too
		a.Health = &renderer.Health{Exec: &probe}
	}
	return a
}

// withFormerSecrets is withSecrets for an instance that exists. Its check can't run if it needs a secret that has changed since.
func (l *live) withFormerSecrets(a renderer.App) renderer.App {
	if a.Variables = l.secrets; a.Health == nil || a.Health.Exec == nil {
		return a
	}
	probe := a.Health.Exec
	command, rotated := strings.Join(probe.Command, " "), a.SecretsVersion != "" && a.SecretsVersion != fmt.Sprint(l.SecretsVersion.ValueInt64())
	switch {
	case !renderer.HasPlaceholder(command) || !rotated && !renderer.HasPlaceholder(a.Reveal(command)[0]):
	case probe.Listens != 0:
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: probe.Listens}}
	default:
		a.Health, a.IgnoresImageCheck = nil, true
	}
	return l.withSecrets(a)
}

// removedFiles returns the copies to delete from a volume because its folder no longer has them. They stay if a service can write there.
// A folder without any file is more likely missing than emptied.
func (l *live) removedFiles(volumeName string, copied, now map[string]string) []string {
	gone := slices.DeleteFunc(slices.Sorted(maps.Keys(copied)), func(name string) bool { return now[name] != "" })
	if len(gone) == 0 || len(now) == 0 {
		return nil
	}
	writes := func(v renderer.Volume) bool { return v.Stack != nil && v.Stack.Name() == volumeName && !v.ReadOnly }
	if !slices.ContainsFunc(l.steps, func(s *step) bool { return slices.ContainsFunc(s.want.App.Volumes, writes) }) {
		return gone
	}
	w := plan.Warning{Title: "Deleted files are kept", Text: fmt.Sprintf("volume %s keeps %s, because a service can write to it. "+
		"Delete them in the instance, or mount the folder with :ro.", volumeName, inventory.Joined(gone))}
	if !slices.Contains(l.warnings, w) {
		l.warnings = append(l.warnings, w)
	}
	return nil
}

// placeVolumes tells an App where its volumes exist. It leaves out the files that they already got, which the software may have changed since.
func (l *live) placeVolumes(a *renderer.App, next *record) {
	for n, v := range a.Volumes {
		if v.Stack == nil {
			continue
		}
		name, own := v.Stack.Name(), *v.Stack
		if files := next.Copied[name]; files != nil {
			text, _ := json.Marshal(files) // can't fail for strings
			l.stack.Copied[name] = string(text)
		}
		var copied map[string]string
		_ = json.Unmarshal([]byte(l.volumes[name].Config[app.KeyCopied]), &copied) // without the volume or the tag, nothing was copied
		for _, other := range l.now.sorted() {
			if other.record != nil && other.record.Copied[name] != nil {
				copied = other.record.Copied[name] // the tag is written later, and is not rolled back
			}
		}
		own.Pool, own.Removed = l.volumes[name].Pool, l.removedFiles(name, copied, next.Copied[name])
		own.Files = slices.DeleteFunc(slices.Clone(own.Files), func(f renderer.File) bool { return copied[f.Path] == compose.FileDigest(f) })
		a.Volumes[n].Stack = &own
	}
}

// addRemoved adds a request without replicas for each service that the files no longer have. It precedes the services that have depended on
// it, because a rollback starts them in this order.
func (l *live) addRemoved() error {
	all := maps.Clone(l.now)
	for _, want := range l.stack.Services {
		delete(all, want.App.Name)
	}
	for _, s := range slices.Backward(all.sorted()) {
		name := s.seen.Name
		if l.state != nil && l.known.Services[name] == nil {
			return fmt.Errorf("%w: service %q would be removed, but the plan doesn't show that. Run `terraform plan` again", inventory.ErrRefused, s.Name)
		}
		want := plan.Request{Prior: plan.Prior{App: s.seen}, Ended: s.Ended}
		want.App = renderer.App{Name: name, Type: compose.AppType, Stack: l.input.Name}
		_, want.Health = defaultChecks()
		if s.record != nil {
			want.DesiredState = s.record.Config.load()
			l.placeVolumes(&want.App, &record{})
			want.App = l.withFormerSecrets(want.App)
			want.Prior.Config = new(want.DesiredState)
		}
		want.Replicas, want.App.Replicas, want.Rollout, want.Endpoint, want.App.Ports, want.App.Upstreams = app.Replicas{}, 0, l.policy, nil, nil, nil
		at := slices.IndexFunc(l.stack.Services, func(other plan.Request) bool {
			return other.Prior.Config != nil && slices.Contains(other.Prior.Config.App.Named(), name)
		})
		if at < 0 {
			at = len(l.stack.Services)
		}
		l.stack.Services = slices.Insert(l.stack.Services, at, want)
	}
	return nil
}
