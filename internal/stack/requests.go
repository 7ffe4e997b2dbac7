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
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file builds the request for each service.

// factsOf returns what the image of a service says. Only a new image needs the registry.
func (w *Work) factsOf(ctx context.Context, s ServiceChange, architectures []string) (compose.Image, error) {
	name := s.Want.App.Image
	if then := w.returns[s.Want.App.Name]; then != "" {
		if facts, err := w.readImage(ctx, name, then, architectures); err == nil { // the server has it even if the registry doesn't
			return facts, nil
		}
	}
	if b := s.before; b != nil && b.Image == name && b.Facts.Digest != "" && s.movedTag == nil {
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

// readFacts sets w.facts. A new image may bring volumes, so it places the services again.
func (w *Work) readFacts(ctx context.Context, architectures []string) (err error) {
	w.facts = map[string]compose.Image{}
	for _, s := range w.change.Services {
		if s.Removed() {
			continue
		}
		w.facts[s.Name], err = w.factsOf(ctx, s, architectures)
		if err != nil {
			w.Unread = append(w.Unread, fmt.Errorf("service %q: could not read the configuration of image %q: %w", s.Name, s.Want.App.Image, err))
		}
	}

	w.blueprint, err = w.place(func(s compose.Service) compose.Image { return w.facts[s.Name] })
	if err != nil {
		return fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	return nil
}

// add adds the request for a service.
func (w *Work) add(ctx context.Context, order int, s ServiceChange) error {
	now, err := w.presentOf(ctx, s)
	if err != nil {
		return err
	}

	facts := w.facts[s.Name]
	desired, gate := w.desired(*s.service, facts)
	w.noteKeys(*s.service, facts)
	w.noteChecks(ctx, s, gate)
	if err := w.checkVersion(ctx, s, desired.App, facts); err != nil {
		return fmt.Errorf("%w: %w%s", inventory.ErrRefused, err, w.wayBack(ctx, s))
	}

	want := s.Want
	want.DesiredState = desired
	s.roll(&want)
	record := w.newRecord(*s.service, order, facts, want.DesiredState)
	record.Arguments = w.Packed

	want.Arguments = record.text()
	want.RestorePoint = s.Want.RestorePoint
	want.Ended = now.Ended
	want.Prior = w.priorOf(s, now)
	want.Expected = w.expectedOf(s)
	want.LastRan = w.lastRan(s, want)
	want.Start = plan.Startup{
		Listens: s.service.Listens(facts), Loose: s.service.Loose, Retry: s.service.Retry, Tries: want.Start.Tries, Patience: w.patience(s, now, want.App),
		Empty: w.Overrides[s.Name].StartEmpty, Accepts: w.Overrides[s.Name].Version,
	}

	if err := w.placeVolumes(ctx, &want.App, record); err != nil {
		return err
	}
	want.App.Variables = w.Secrets

	w.Deployment.Layout = append(w.Deployment.Layout, record.member(s.Plan.Tasks[0].Instance, now.Seen))
	w.Deployment.Services = append(w.Deployment.Services, want)
	return nil
}

// presentOf returns a service as it is now. The error is inventory.ErrExists if another resource has its name.
func (w *Work) presentOf(ctx context.Context, s ServiceChange) (*Service, error) {
	name := s.Want.App.Name
	if now := w.now[name]; now != nil {
		return now, nil
	}

	seen, err := w.engine.Observe(ctx, name, inventory.App{})
	if err != nil {
		return nil, err
	}
	if seen.First() != nil {
		return nil, fmt.Errorf("%w: App %q belongs to another resource. Rename it, or choose another name for the stack", inventory.ErrExists, name)
	}
	return &Service{Seen: seen}, nil
}

func (w *Work) priorOf(s ServiceChange, now *Service) plan.Prior {
	prior := s.Want.Prior
	prior.New = now.Seen.First() == nil
	if now.Rendered != nil {
		prior.Config = new(now.record.Config.load())
		prior.Config.App = w.withFormerSecrets(prior.Config.App)
	}
	return prior
}

// expectedOf returns what the plan has promised of a service.
func (w *Work) expectedOf(s ServiceChange) plan.Expected {
	expected := s.Want.Expected
	if expected.Fingerprint == "" && !w.change.restores() {
		expected.Digest = cmp.Or(expected.Digest, w.facts[s.Name].Digest) // the tag may move at any time
	}
	if w.change.prior == nil { // an interrupted creation may have left instances that the plan doesn't know
		return expected
	}

	expected.Instances = s.Plan.Instances()
	expected.Generations = map[string]int{}
	for _, t := range s.Plan.Tasks {
		expected.Generations[t.Replica.Key] = t.Generation
	}
	return expected
}

// patience returns when a service fails because the retries of its healthcheck are used up, as in Docker. It returns 0 if that could cut a
// migration short, or if the check or the deadline is not that of the file.
func (w *Work) patience(s ServiceChange, now *Service, a renderer.App) time.Duration {
	const margin = 5 * time.Second // Docker's interval doesn't include the checks themselves
	if s.service.GivesUp == 0 || w.HasDeadline || w.mayMigrate() {
		return 0
	}

	hasCommand := a.Health != nil && a.Health.Exec != nil
	if w.Overrides[s.Name].Health != nil || !hasCommand || a.Health.Exec.Listens != 0 {
		return 0
	}

	last := 0
	if i := now.Seen.First(); i != nil {
		last, _ = strconv.Atoi(i.Config[app.KeyStartup])
	}
	return max(s.service.GivesUp, 2*time.Duration(last)*time.Second) + margin
}

// mayMigrate reports whether any image is new to the data.
func (w *Work) mayMigrate() bool {
	hasData := w.change.prior != nil || len(w.volumes) > 0 || w.imports()
	return hasData && slices.ContainsFunc(w.change.Services, func(s ServiceChange) bool { return !s.Removed() && !s.keepsImage() })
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
		if w.change.prior != nil && w.change.known.Services[name] == nil {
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

		want.Replicas = app.Replicas{}
		want.Nodes = nil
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
