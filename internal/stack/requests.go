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
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// This file builds the request for each service.

// facts returns what the image of a service says. Only a new image needs the registry.
func (w *Work) facts(ctx context.Context, s *ServiceChange, architectures []string) (compose.Image, error) {
	name := s.Want.App.Image
	if then := w.returns[s.Want.App.Name]; then != "" {
		if facts, err := w.readImage(ctx, name, then, architectures); err == nil { // the server has it even if the registry doesn't
			return facts, nil
		}
	}
	if b := s.before; b != nil && b.Image == name && b.Facts.Digest != "" && s.moved == nil {
		return b.Facts, nil
	}
	return w.readImage(ctx, name, w.digestOf(s), architectures)
}

func (w *Work) readImage(ctx context.Context, name, digest string, architectures []string) (compose.Image, error) {
	at, ok := image.RegistryName(name, w.engine.Remotes)
	if !ok || w.engine.Registry == nil {
		return compose.Image{}, errors.New("it is in no container registry")
	}
	at.Reference = cmp.Or(digest, at.Reference)
	config, err := w.engine.Registry.Config(ctx, at, architectures...)
	if err != nil {
		return compose.Image{}, err
	}
	return compose.ImageOf(config), nil
}

// readFacts sets the facts of each service. A new image may bring volumes, so it places the services again.
func (w *Work) readFacts(ctx context.Context, architectures []string) error {
	w.Unread = nil
	all := map[string]compose.Image{}
	for _, s := range w.Services {
		if s.Removed() {
			continue
		}
		facts, err := w.facts(ctx, s, architectures)
		if err != nil {
			w.Unread = append(w.Unread, fmt.Errorf("service %q: could not read the configuration of image %q: %w", s.Name, s.Want.App.Image, err))
		}
		s.facts, all[s.Name] = &facts, facts
	}
	if err := w.place(func(s compose.Service) compose.Image { return all[s.Name] }); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	return nil
}

// add adds the request for a service.
func (w *Work) add(ctx context.Context, order int, s *ServiceChange) error {
	want, now := s.Want, w.now[s.Want.App.Name]
	if now == nil {
		seen, err := w.engine.Observe(ctx, want.App.Name, inventory.App{})
		if err != nil {
			return err
		}
		if seen.First() != nil {
			return fmt.Errorf("%w: App %q belongs to another resource. Rename it, or choose another name for the stack", inventory.ErrExists, want.App.Name)
		}
		now = &Service{Seen: seen}
	}
	facts, effective := *s.facts, *s.service
	effective.App.Health = cmp.Or(w.Overrides[s.Name].Health, effective.App.Health)
	if facts.Digest != "" && effective.Unguarded(facts) {
		w.Warn("VPN without a health check", "the services on the network of %s may start before its tunnel is up, and then connect directly. "+
			"Give it a health check with a command that passes only when the tunnel works.", s.Name)
	}
	var gate string
	want.DesiredState, gate = w.desired(*s.service, facts)
	if s.Plan.Has(plan.Create, plan.Replace) && facts.Digest != "" {
		w.noteGate(ctx, s, want.App, gate)
	}
	if err := w.checkVersion(s, want.App, facts); err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	want.WithoutData = w.strategy == Replace
	s.roll(&want)
	want.Start = plan.Startup{
		Listens: s.service.Listens(facts), Loose: s.service.Loose, Retry: s.service.Retry, Tries: want.Start.Tries, Patience: w.patience(s, now, want.App),
	}
	record := newRecord(w.Draft, *s.service, order, facts, want.DesiredState)
	record.Arguments, want.RestorePoint = w.Packed, s.Want.RestorePoint
	want.Arguments = record.text()
	want.Ended = now.Ended
	want.Prior.New = now.Seen.First() == nil
	want.LastRan = w.lastRan(s, want)
	if err := w.placeVolumes(ctx, &want.App, record); err != nil {
		return err
	}
	want.App.Variables = w.Secrets
	if now.Rendered != nil {
		want.Prior.Config = new(now.record.Config.load())
		want.Prior.Config.App = w.withFormerSecrets(want.Prior.Config.App)
	}
	if want.Expected.Fingerprint == "" && !w.restores() {
		want.Expected.Digest = cmp.Or(want.Expected.Digest, facts.Digest) // the tag may move at any time
	}
	if w.prior != nil { // an interrupted creation may have left instances that the plan doesn't know
		want.Expected.Instances, want.Expected.Generations = s.Plan.Instances(), map[string]int{}
		for _, t := range s.Plan.Tasks {
			want.Expected.Generations[t.Replica.Key] = t.Generation
		}
	}
	w.Deployment.Layout = append(w.Deployment.Layout, record.member(s.Plan.Tasks[0].Instance, now.Seen))
	w.Deployment.Services = append(w.Deployment.Services, want)
	return nil
}

// patience returns when a service fails because the retries of its healthcheck are used up, as in Docker. It returns 0 if that could cut a
// migration short: when any image is new to the data.
func (w *Work) patience(s *ServiceChange, now *Service, a renderer.App) time.Duration {
	const margin = 5 * time.Second // Docker's interval doesn't include the checks themselves
	migrates := (w.prior != nil || len(w.volumes) > 0 || w.imports()) &&
		slices.ContainsFunc(w.Services, func(s *ServiceChange) bool { return !s.Removed() && !s.keepsImage() })
	stricter := w.Overrides[s.Name].Health != nil || a.Health == nil || a.Health.Exec == nil || a.Health.Exec.Listens != 0
	if s.service.GivesUp == 0 || migrates || stricter || w.HasDeadline {
		return 0
	}
	last := 0
	if i := now.Seen.First(); i != nil {
		last, _ = strconv.Atoi(i.Config[app.KeyStartup])
	}
	return max(s.service.GivesUp, 2*time.Duration(last)*time.Second) + margin
}

// addRemoved adds a request without replicas for each service that the files no longer have. It precedes the services that have depended on
// it, because a rollback starts them in this order.
func (w *Work) addRemoved(ctx context.Context) error {
	all := maps.Clone(w.now)
	for _, want := range w.Deployment.Services {
		delete(all, want.App.Name)
	}
	for _, s := range slices.Backward(all.Sorted()) {
		name := s.Seen.Name
		if w.prior != nil && w.known.Services[name] == nil {
			return fmt.Errorf("%w: service %q would be removed, but the plan doesn't show that. Run `terraform plan` again", inventory.ErrRefused, s.Name)
		}
		want := plan.Request{Prior: plan.Prior{App: s.Seen}, Ended: s.Ended}
		want.App = renderer.App{AppSpec: renderer.AppSpec{Name: name, Type: compose.AppType, Owner: w.Input.Name}}
		want.Health = w.DefaultChecks
		if s.record != nil {
			want.DesiredState = s.record.Config.load()
			if err := w.placeVolumes(ctx, &want.App, &record{}); err != nil {
				return err
			}
			want.App = w.withFormerSecrets(want.App)
			want.Prior.Config = new(want.DesiredState)
		}
		want.Replicas, want.Nodes = app.Replicas{}, nil
		want.Node = cmp.Or(w.placed.Data, want.Node)
		want.App.Replicas = 0
		want.Rollout = w.Policy
		want.Endpoint = nil
		want.App.Ports = nil
		want.App.Upstreams = nil
		at := slices.IndexFunc(w.Deployment.Services, func(other plan.Request) bool {
			return other.Prior.Config != nil && slices.Contains(other.Prior.Config.App.Named(), name)
		})
		if at < 0 {
			at = len(w.Deployment.Services)
		}
		w.Deployment.Services = slices.Insert(w.Deployment.Services, at, want)
	}
	return nil
}
