package stack

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// Service describes an existing service. Its JSON names are part of app.Format.
type Service struct {
	summary
	Ended bool `json:"ended,omitempty"` // see plan.Request
	// Listings has the digests of its instances' listings. It is empty unless the project has a homelabops_docker_socket.
	Listings []string `json:"listings,omitempty"`

	Seen     inventory.App            `json:"-"`
	Rendered map[string]plan.Rendered `json:"-"` // of Config; nil unless the instances have its hashes

	record *record // nil if it comes from private state, or if no instance has one
}

// Config returns the configuration that is stored on the instances. It reports false if none is known.
func (s *Service) Config() (plan.DesiredState, bool) {
	if s.record == nil {
		return plan.DesiredState{}, false
	}
	return s.record.Config.load(), true
}

// CheckableConfig is Config for a caller that runs the health check. It leaves out a check whose command needs a secret, which is not stored.
func (s *Service) CheckableConfig() (plan.DesiredState, bool) {
	want, stored := s.Config()
	if h := want.App.Health; h != nil && h.Exec != nil && renderer.HasPlaceholder(strings.Join(h.Exec.Command, " ")) {
		want.App.Health, want.App.IgnoresImageCheck = nil, true
	}
	return want, stored
}

// Services holds the services of a stack, by the name of their App. That name stays if "db_1" is renamed to "db-1".
type Services map[string]*Service

// Sorted returns the services in the order in which they start.
func (all Services) Sorted() []*Service {
	return slices.SortedFunc(maps.Values(all), func(a, b *Service) int { return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Name, b.Name)) })
}

func (all Services) any(has func(*Service) bool) bool { return slices.ContainsFunc(all.Sorted(), has) }

// Stored returns what the instances say about the whole stack. It reports false if none has a record.
func (all Services) Stored() (Stored, bool) {
	for _, s := range all.Sorted() {
		if s.record != nil {
			return Stored{Arguments: s.record.Arguments, Digest: s.record.Digest}, true
		}
	}
	return Stored{}, false
}

// Stored holds the records from which an import rebuilds the state.
type Stored struct {
	Arguments string // see Arguments.Packed
	Digest    string // of the project
}

// Expected returns the names of the services that the stack should have, also of those without instances. A name may be repeated.
func (all Services) Expected() (names []string) {
	for _, s := range all {
		if s.record != nil {
			names = append(names, s.record.Services...)
		}
	}
	return names
}

// Empty reports whether no service has an instance.
func (all Services) Empty() bool {
	return !slices.ContainsFunc(all.Sorted(), func(s *Service) bool { return !s.Seen.Empty() })
}

// Observe reads the services of a stack. A service of prior that has lost its instances keeps its summary.
func Observe(ctx context.Context, e *rollout.Engine, stack string, prior Services) (Services, error) {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	all := Services{}
	for name, s := range prior {
		all[name] = &Service{summary: s.summary, Seen: s.Seen}
	}
	for _, raw := range project.OfOwner(stack) {
		if name := raw.Config[app.KeyApp]; name != "" && all[name] == nil {
			all[name] = &Service{summary: summary{Name: raw.Config[app.KeyService]}, Seen: inventory.App{Type: compose.AppType}}
		}
	}
	var reads errgroup.Group // at the same time, they share their lists
	for name, s := range all {
		reads.Go(func() (err error) {
			s.Seen, err = e.Observe(ctx, name, s.Seen)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	mayBeOurs := func(i *inventory.Instance) bool { return i.Unreachable() || i.Config[app.KeyStack] == stack }
	for name, s := range all {
		if instances := s.Seen.Instances(); len(instances) > 0 && !slices.ContainsFunc(instances, mayBeOurs) {
			delete(all, name) // another resource has taken the name since
		} else if err := s.complete(ctx, e); err != nil {
			return nil, err
		}
	}
	all.explainDrift()
	return all, nil
}

// wasInterrupted reports whether any service has what an apply leaves if it doesn't end.
func (all Services) wasInterrupted() bool {
	return slices.ContainsFunc(all.Sorted(), func(s *Service) bool { return s.Seen.WasInterrupted() })
}

// explainDrift extends inventory.Instance.Interrupted to the stack, because an apply also closes the ports of the services that stay.
func (all Services) explainDrift() {
	interrupted := all.wasInterrupted()
	for _, s := range all {
		for _, i := range s.Seen.Instances() {
			i.Interrupted = interrupted && len(i.Drift) > 0
		}
	}
}

// complete reads the record of a service, and finds its drift and whether it has ended.
func (s *Service) complete(ctx context.Context, e *rollout.Engine) (err error) {
	first := s.Seen.First()
	s.record, err = parseRecord(s.Seen.Arguments())
	if err != nil || first == nil {
		return err
	}
	s.Listings = listingsOf(s.Seen)
	if s.record != nil {
		s.summary = s.record.Summary
		rendered, err := plan.Render(Kind, s.record.Config.load())
		if now := rendered[first.Tags.Replica]; err == nil && now.Cold == first.Tags.Spec && now.InPlace == first.Tags.InPlace {
			s.Rendered = rendered
			plan.FindDrift(s.Seen, rendered)
		}
	}
	stopped := slices.DeleteFunc(s.Seen.Instances(), func(i *inventory.Instance) bool { return i.Running() })
	s.Ended = len(stopped) > 0
	for _, i := range stopped {
		failure, known := "", i.Config[app.KeyEnds] == app.MustEnd // it was promoted only after it had ended
		if i.Config[app.KeyEnds] == app.MayEnd {
			var unread error
			failure, known, unread = e.Incus.GetInstanceExit(ctx, i.Name)
			known = known && unread == nil // a reboot may delete the log. The service then runs again.
		}
		s.Ended = s.Ended && known && failure == "" && !i.Frozen() && !i.Suspended && !i.Halted
	}
	return nil
}

// Memory is the private state of a stack. Plans use it instead of the server, because Terraform plans twice and the results must match.
type Memory struct {
	Format   int                       `json:"format"`
	Services Services                  `json:"services"`
	Cluster  *Cluster                  `json:"cluster,omitempty"`
	Tags     map[string]*follow.Record `json:"tags,omitempty"` // by image, so that the services of an image move together
	Room     restore.Room              `json:"room,omitzero"`
}

// WasCreated reports whether the stack exists, and its creation has ended.
func (all Services) WasCreated() bool {
	return !all.Empty() && !all.any(func(s *Service) bool { return s.Seen.Unfinished() })
}

// adoptedFolders returns the value of compose.Input.Copied.
func (all Services) adoptedFolders() (folders []string) {
	for _, s := range all.Sorted() {
		folders = slices.AppendSeq(folders, maps.Values(s.Adopted))
	}
	return folders
}

// showsFiles reports whether the files in the mounts of a service can be read.
func (s *Service) showsFiles() bool {
	i := s.Seen.First()
	return i != nil && i.Running() && !i.Frozen()
}
