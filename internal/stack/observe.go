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

// Service describes an existing service of a stack. It is saved in Terraform's private state, so its JSON names are part of app.Format.
type Service struct {
	summary      // what a plan needs to know about the service, such as its name and image
	Ended   bool `json:"ended,omitempty"` // the service's program has exited normally, so its instances stay stopped
	// Listings holds the digests of the descriptions under which a homelabops_docker_socket, an emulated Docker API, lists the instances as containers.
	// It is empty unless the Incus project has such a socket.
	Listings []string `json:"listings,omitempty"`
	// SharedAt maps each path at which the service mounts shared storage to its folder there.
	SharedAt map[string]string `json:"shared_at,omitempty"`

	Observed inventory.App            `json:"-"` // the instances, as read from the server
	Rendered map[string]plan.Rendered `json:"-"` // Config, rendered for each replica; nil unless its hashes match the instances

	// record is the description of the service that the provider stores on its instances. It is nil if the Service comes from private state, or if
	// no instance has one.
	record *record
}

// Config returns the configuration that is stored on the service's instances. It returns false if there is none.
func (s *Service) Config() (plan.DesiredState, bool) {
	if s.record == nil {
		return plan.DesiredState{}, false
	}
	return s.record.Config.load(), true
}

// CheckableConfig is like Config, for callers that run the health check. It omits a check whose command needs a secret, because secrets are not stored.
func (s *Service) CheckableConfig() (plan.DesiredState, bool) {
	want, stored := s.Config()
	if h := want.App.Health; h != nil && h.Exec != nil && renderer.HasPlaceholder(strings.Join(h.Exec.Command, " ")) {
		want.App.Health, want.App.IgnoresImageCheck = nil, true
	}
	return want, stored
}

// Services holds the services of a stack, keyed by App name. The App name stays the same if a service "db_1" is renamed to "db-1".
type Services map[string]*Service

// Sorted returns the services in the order in which they start.
func (all Services) Sorted() []*Service {
	return slices.SortedFunc(maps.Values(all), func(a, b *Service) int { return cmp.Or(cmp.Compare(a.Order, b.Order), cmp.Compare(a.Name, b.Name)) })
}

// any reports whether has returns true for at least one service.
func (all Services) any(has func(*Service) bool) bool { return slices.ContainsFunc(all.Sorted(), has) }

// Stored returns the data about the whole stack that is stored on its instances. It returns false if no instance has a record.
func (all Services) Stored() (Stored, bool) {
	for _, s := range all.Sorted() {
		if s.record != nil {
			return Stored{Arguments: s.record.Arguments, Digest: s.record.Digest}, true
		}
	}
	return Stored{}, false
}

// Stored holds the data from which `terraform import` rebuilds the state.
type Stored struct {
	Arguments string // the serialized arguments of the resource, without the secrets
	Digest    string // digest of the Compose project
}

// Expected returns the names of the services that the stack should have according to the records, including services without instances. The result
// may contain duplicates.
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
	return !slices.ContainsFunc(all.Sorted(), func(s *Service) bool { return !s.Observed.Empty() })
}

// Observe reads the services of a stack from the server. A service in prior that has lost its instances stays in the result, with its previous summary.
func Observe(ctx context.Context, e *rollout.Engine, stack string, prior Services) (Services, error) {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	all := Services{}
	for name, s := range prior {
		all[name] = &Service{summary: s.summary, Observed: s.Observed}
	}
	for _, raw := range project.OfOwner(stack) {
		if name := raw.Config[app.KeyApp]; name != "" && all[name] == nil {
			all[name] = &Service{summary: summary{Name: raw.Config[app.KeyService]}, Observed: inventory.App{Type: compose.AppType}}
		}
	}

	var reads errgroup.Group // concurrent reads share their list requests
	for name, s := range all {
		reads.Go(func() (err error) {
			s.Observed, err = e.Observe(ctx, name, s.Observed)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}

	mayBeOurs := func(i *inventory.Instance) bool { return i.Unreachable() || i.Config[app.KeyStack] == stack }
	for name, s := range all {
		if instances := s.Observed.Instances(); len(instances) > 0 && !slices.ContainsFunc(instances, mayBeOurs) {
			delete(all, name) // another resource has taken the name since
		} else if err := s.readDetails(ctx, e); err != nil {
			return nil, err
		}
	}
	all.explainDrift()
	return all, nil
}

// wasInterrupted reports whether any service shows traces of an apply that did not finish.
func (all Services) wasInterrupted() bool {
	return slices.ContainsFunc(all.Sorted(), func(s *Service) bool { return s.Observed.WasInterrupted() })
}

// explainDrift marks drift as possibly caused by an interrupted apply. One interrupted service is enough to mark the drift of all, because an apply
// also closes the ports of services that it does not otherwise change.
func (all Services) explainDrift() {
	interrupted := all.wasInterrupted()
	for _, s := range all {
		for _, i := range s.Observed.Instances() {
			i.Interrupted = interrupted && len(i.Drift) > 0
		}
	}
}

// readDetails fills in the fields of s that derive from its instances: the record, any drift from the recorded configuration, and whether the service's
// program has ended normally.
func (s *Service) readDetails(ctx context.Context, e *rollout.Engine) (err error) {
	first := s.Observed.First()
	s.record, err = parseRecord(s.Observed.Arguments())
	if err != nil || first == nil {
		return err
	}

	s.Listings = listingsOf(s.Observed)
	if s.record != nil {
		s.summary = s.record.Summary
		s.SharedAt = map[string]string{}
		for _, v := range s.record.Config.load().App.Container.Options.SharedVolumes {
			s.SharedAt[v.Path] = v.Folder
		}
		rendered, err := plan.Render(ServiceKind, s.record.Config.load())
		// Trust the recorded configuration only if it renders, and reproduces both hashes on the instance: that of the settings which need a new
		// instance (Cold, stored as Tags.Spec), and that of the settings which are updated in place.
		if now := rendered[first.Tags.Replica]; err == nil && now.Cold == first.Tags.Spec && now.InPlace == first.Tags.InPlace {
			s.Rendered = rendered
			plan.FindDrift(s.Observed, rendered)
		}
	}

	// The service has ended if each stopped instance is known to have exited successfully, and was not frozen, stopped by an update (Suspended) or
	// stopped by running = false (Halted). The exit policy says whether the program must exit, as a job does, or only may.
	stopped := slices.DeleteFunc(s.Observed.Instances(), func(i *inventory.Instance) bool { return i.Running() })
	s.Ended = len(stopped) > 0
	for _, i := range stopped {
		failure, isExitKnown := "", i.Config[app.KeyExitPolicy] == app.MustEnd // such an instance is only promoted after it has exited successfully
		if i.Config[app.KeyExitPolicy] == app.MayEnd {
			var readErr error
			failure, isExitKnown, readErr = e.Incus.GetInstanceExit(ctx, i.Name)
			isExitKnown = isExitKnown && readErr == nil // a reboot may delete the log, and the service then runs again
		}
		s.Ended = s.Ended && isExitKnown && failure == "" && !i.Frozen() && !i.Suspended && !i.Halted
	}
	return nil
}

// PrivateState is the Terraform private state of a stack. Plans are computed from it instead of from the server, because Terraform plans again during the
// apply and both results must match.
type PrivateState struct {
	Format       int                       `json:"format"`
	Services     Services                  `json:"services"`
	Cluster      *Cluster                  `json:"cluster,omitempty"`
	ImageTags    map[string]*follow.Record `json:"tags,omitempty"` // keyed by image, so that its services update together
	RoomForPoint restore.RetentionRoom     `json:"room,omitzero"`  // which kinds of apply would delete no restore point
	// NeedsDHCP is set if the server is too old for static addresses, so that the stack would gain nothing from a change-over.
	NeedsDHCP bool `json:"needs_dhcp,omitempty"`
}

// WasCreated reports whether the stack exists and its creation has finished.
func (all Services) WasCreated() bool {
	return !all.Empty() && !all.any(func(s *Service) bool { return s.Observed.Unfinished() })
}

// adoptedFolders returns the server folders whose data has been copied into volumes, which are now mounted in their place.
func (all Services) adoptedFolders() (folders []string) {
	for _, s := range all.Sorted() {
		folders = slices.AppendSeq(folders, maps.Values(s.AdoptedFolders))
	}
	return folders
}

// hasReadableMounts reports whether the service has a running instance through which its mounts can be read.
func (s *Service) hasReadableMounts() bool {
	i := s.Observed.First()
	return i != nil && i.Running() && !i.Frozen()
}
