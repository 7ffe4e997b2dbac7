package stack

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// service is what is known about an existing service. Private state has its exported fields, and seen.
type service struct {
	summary
	Ended bool `json:"ended,omitempty"` // see plan.Request

	seen     inventory.App
	record   *record                  // nil if it comes from private state, or if no instance has one
	rendered map[string]plan.Rendered // record.Config; nil unless the instances have its hashes
}

// services holds the services of a stack, by the name of their App. That name stays if "db_1" is renamed to "db-1".
type services map[string]*service

// sorted returns the services in the order in which they start.
func (all services) sorted() []*service {
	return slices.SortedFunc(maps.Values(all), func(a, b *service) int { return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Name, b.Name)) })
}

func (all services) empty() bool {
	return !slices.ContainsFunc(all.sorted(), func(s *service) bool { return !s.seen.Empty() })
}

// observe reads the services of a stack. A service of prior that has lost its instances keeps its summary.
func observe(ctx context.Context, e *rollout.Engine, stack string, prior services) (services, error) {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	all := services{}
	for name, s := range prior {
		all[name] = &service{summary: s.summary, seen: s.seen}
	}
	for _, raw := range project.OfOwner(stack) {
		if name := raw.Config[app.KeyApp]; name != "" && all[name] == nil {
			all[name] = &service{summary: summary{Name: raw.Config[app.KeyService]}, seen: inventory.App{Type: compose.AppType}}
		}
	}
	var reads errgroup.Group // at the same time, they share their lists
	for name, s := range all {
		reads.Go(func() (err error) {
			s.seen, err = e.Observe(ctx, name, s.seen)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for name, s := range all {
		if i := replica.First(s.seen); i != nil && i.Config[app.KeyStack] != stack { // another resource has taken the name since
			delete(all, name)
		} else if err := s.complete(ctx, e); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// complete reads the record of a service, and finds its drift and whether it has ended.
func (s *service) complete(ctx context.Context, e *rollout.Engine) (err error) {
	first := replica.First(s.seen)
	s.record, err = parseRecord(s.seen.Arguments())
	if err != nil || first == nil {
		return err
	}
	if s.record != nil {
		s.summary = s.record.Summary
		rendered, err := plan.Render(kind, s.record.Config.load())
		if now := rendered[first.Tags.Replica]; err == nil && now.Cold == first.Tags.Spec && now.InPlace == first.Tags.InPlace {
			s.rendered = rendered
			plan.FindDrift(s.seen, rendered)
		}
	}
	stopped := slices.DeleteFunc(s.seen.Instances(), func(i *inventory.Instance) bool { return i.Running })
	s.Ended = len(stopped) > 0
	for _, i := range stopped {
		failure, known := "", i.Config[app.KeyEnds] == app.MustEnd // it was promoted only after it had ended
		if i.Config[app.KeyEnds] == app.MayEnd {
			var unread error
			failure, known, unread = e.Incus.GetInstanceExit(ctx, i.Name)
			known = known && unread == nil // a reboot may delete the log. The service then runs again.
		}
		s.Ended = s.Ended && known && failure == "" && !i.Frozen && !i.Suspended
	}
	return nil
}

// memory is the private state of a stack. Plans use it instead of the server, because Terraform plans twice and the results must match.
type memory struct {
	Format   int                       `json:"format"`
	Services services                  `json:"services"`
	Tags     map[string]*follow.Record `json:"tags,omitempty"` // by image, so that the services of an image move together
}

const memoryKey = "stack"

type privateState interface {
	outcome.Private
	outcome.PrivateSetter
}

// ofService is the part of private state that belongs to one service.
type ofService struct {
	privateState
	app string
}

// GetKey implements outcome.Private.
func (p ofService) GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics) {
	return p.privateState.GetKey(ctx, key+"/"+p.app)
}

// SetKey implements outcome.PrivateSetter.
func (p ofService) SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics {
	return p.privateState.SetKey(ctx, key+"/"+p.app, value)
}

func recall(ctx context.Context, from privateState) (memory, diag.Diagnostics) {
	var m memory
	kept, diags := outcome.Load(ctx, from, memoryKey, &m)
	if !kept {
		m = memory{}
	}
	for name, s := range m.Services {
		var more diag.Diagnostics
		s.seen, _, more = outcome.Recall(ctx, ofService{from, name})
		diags.Append(more...)
	}
	if m.Tags == nil {
		m.Tags = map[string]*follow.Record{}
	}
	return m, diags
}

func (m memory) remember(ctx context.Context, to privateState) diag.Diagnostics {
	m.Format = app.Format
	diags := outcome.Save(ctx, to, memoryKey, m)
	for name, s := range m.Services {
		diags.Append(outcome.Remember(ctx, ofService{to, name}, s.seen)...)
	}
	return diags
}
