package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/connection"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/workload"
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
	moved   map[string]*movedFile // by the name of the volume
	majors  map[string]bool       // the services whose database gets another major version
	moves   []move
	stack   deploy.Stack
	gates   []string // the health check of each service that gets a new instance
	unread  []error  // images whose configuration is unknown
}

// read sets l.stack. It returns inventory.ErrRefused or inventory.ErrExists for a change that must not be applied.
func (l *live) read(ctx context.Context) (err error) {
	server, err := l.engine.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	l.now, err = observe(ctx, l.engine, l.input.Name, nil)
	if err != nil {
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
	for _, s := range l.storage {
		pools = append(pools, s.pool)
	}
	l.volumes, err = deploy.Volumes(ctx, l.engine, l.input.Name, pools)
	if err != nil {
		return err
	}
	if server.Environment.ServerClustered {
		if err := l.checkNode(ctx); err != nil {
			return err
		}
	}
	l.majors = map[string]bool{}
	l.stack = deploy.Stack{Network: l.network, Former: l.now.layout(), Pools: pools, Tags: map[string]map[string]string{}}
	l.keys.addKept(l.volumes)
	l.findMovedFiles(ctx)
	for n, s := range l.steps {
		if !s.removed() {
			if err := l.add(ctx, n, s, server.Environment.Architectures); err != nil {
				return fmt.Errorf("service %q: %w", s.name, err)
			}
		}
	}
	if err := l.addRemoved(ctx); err != nil {
		return err
	}
	l.moves = l.findMoves()
	if err := cmp.Or(l.checkEnv(), l.planStorage()); err != nil {
		return err
	}
	return l.checkVolumes(ctx)
}

// checkEnv refuses to go on without the variables of .env. Git often ignores that file, so another clone lacks it.
func (l *live) checkEnv() error {
	env := l.project.Env
	for _, s := range l.now.sorted() {
		if !env.Missing || s.record == nil || !l.stops() {
			continue
		}
		if lost := slices.DeleteFunc(slices.Clone(s.record.Env), func(name string) bool { return !slices.Contains(env.Unset, name) }); len(lost) > 0 {
			return fmt.Errorf("%w: %s is missing here, but the running stack has %s from it. Copy the file here, also to apply a saved plan. "+
				"To go on without these variables, create an empty one", inventory.ErrRefused, env.File, inventory.Joined(lost))
		}
	}
	return nil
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
	var gate string
	want.DesiredState, gate = l.desired(*s.service, facts)
	if s.plan.Has(plan.Create, plan.Replace) && facts.Digest != "" {
		l.gates = append(l.gates, fmt.Sprintf("%s is healthy if %s.", s.name, gate))
	}
	if err := l.checkVersion(s, want.App, facts); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	want.Alone = l.alone
	want.Start = plan.Startup{
		Listens: s.service.Listens(facts), Loose: s.service.Loose, Retry: s.service.Retry, Tries: want.Start.Tries, Patience: l.patience(s, now, want.App),
	}
	record := newRecord(l.draft, *s.service, order, facts, want.DesiredState)
	record.Arguments, want.RestorePoint = l.arguments, s.want.RestorePoint
	want.Arguments = record.text()
	want.Ended = now.Ended
	want.Prior.New = replica.First(now.seen) == nil
	if err := l.placeVolumes(ctx, &want.App, record); err != nil {
		return err
	}
	want.App.Variables = l.secrets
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
	l.stack.Layout = append(l.stack.Layout, record.member(s.plan.Tasks[0].Instance))
	l.stack.Services = append(l.stack.Services, want)
	return nil
}

// patience returns when a service fails because the retries of its healthcheck are used up, as in Docker. It returns 0 if that could cut a
// migration short: when any image is new to the data.
func (l *live) patience(s *step, now *service, a renderer.App) time.Duration {
	const margin = 5 * time.Second // Docker's interval doesn't include the checks themselves
	migrates := (l.state != nil || len(l.volumes) > 0 || l.imports()) &&
		slices.ContainsFunc(l.steps, func(s *step) bool { return !s.removed() && !s.keepsImage() })
	stricter := l.overrides[s.name].health != nil || a.Health == nil || a.Health.Exec == nil || a.Health.Exec.Listens != 0
	if s.service.GivesUp == 0 || migrates || stricter || workload.WrittenDeadline(l.model.Rollout) > 0 {
		return 0
	}
	last := 0
	if i := replica.First(now.seen); i != nil {
		last, _ = strconv.Atoi(i.Config[app.KeyStartup])
	}
	return max(s.service.GivesUp, 2*time.Duration(last)*time.Second) + margin
}

// addRemoved adds a request without replicas for each service that the files no longer have. It precedes the services that have depended on
// it, because a rollback starts them in this order.
func (l *live) addRemoved(ctx context.Context) error {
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
		want.App = renderer.App{AppSpec: renderer.AppSpec{Name: name, Type: compose.AppType, Owner: l.input.Name}}
		_, want.Health = defaultChecks()
		if s.record != nil {
			want.DesiredState = s.record.Config.load()
			if err := l.placeVolumes(ctx, &want.App, &record{}); err != nil {
				return err
			}
			want.App = l.withFormerSecrets(want.App)
			want.Prior.Config = new(want.DesiredState)
		}
		want.Replicas = app.Replicas{}
		want.App.Replicas = 0
		want.Rollout = l.policy
		want.Endpoint = nil
		want.App.Ports = nil
		want.App.Upstreams = nil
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
