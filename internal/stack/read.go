package stack

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// reader asks the server and the registries about a change. Its methods return what they find, and keep nothing.
type reader struct {
	change   Change
	deployed deployed
	engine   *rollout.Engine
	files    *incus.Client
}

// newReader reads what the stack has on the server.
func newReader(ctx context.Context, c Change, e *rollout.Engine, files *incus.Client) (reader, error) {
	now, err := Observe(ctx, e, c.Input.Name, nil)
	if err != nil {
		return reader{}, err
	}
	if c.prior == nil {
		e, err = e.WithKeptImages(ctx, now.Workload(c.Input.Name))
		if err != nil {
			return reader{}, err
		}
	}

	past, outside, err := c.readPast(ctx, e, now)
	if err != nil {
		return reader{}, err
	}
	volumes, err := deploy.Volumes(ctx, e, c.Input.Name, c.pools(now))
	if err != nil {
		return reader{}, err
	}

	p := deployed{now: now, volumes: volumes, past: past, outside: outside}
	if c.restores() {
		p.copiedThen, err = p.readCopiedAt(ctx, e.Incus, c.RestorePoint)
	}
	return reader{change: c, deployed: p, engine: e, files: files}, err
}

func (r reader) fileReader() fileReader { return fileReader{deployed: r.deployed, client: r.files} }

// readFacts refuses as soon as it knows a reason. kept is the result of inheritedBuilds.
func (r reader) readFacts(ctx context.Context, kept map[string]string) (f facts, err error) {
	if err := r.checkName(); err != nil {
		return f, err
	}
	r.change, err = r.withAdoptions(ctx)
	if err != nil {
		return f, err
	}

	nodes, err := fleet.Read(ctx, r.engine.Incus)
	if err != nil {
		return f, err
	}
	images, unread, err := r.readImages(ctx, kept)
	if err != nil {
		return f, err
	}

	server, err := r.engine.Incus.GetServer(ctx)
	if err != nil {
		return f, err
	}

	b := r.change.blueprint
	b.sharedKeys = b.sharedKeys.withFolders(r.deployed.past.History)
	b, err = b.withNodes(func(s compose.Service) compose.Image { return images[s.Name] }) // a new image may bring volumes
	if err != nil {
		return f, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	b.keys = b.keys.withKept(r.deployed.volumes)
	if b.cluster != nil {
		if err := cmp.Or(b.checkNodes(nodes), r.change.checkAbandons(), r.change.checkLostData(r.deployed, b.placed.Data)); err != nil {
			return f, err
		}
	}

	services, err := r.readServices(ctx, b, images)
	if err != nil {
		return f, err
	}
	return facts{
		resolved: b, change: r.withUnloggedStopped(ctx).withNeighbours(r.deployed.now), deployed: r.deployed,
		certificate: server.Environment.CertificateFingerprint, nodes: nodes, images: images, unread: unread, services: services,
		written: r.writtenKeys(b, images), moved: r.findMovedFiles(ctx), missingArchives: r.missingArchives(),
	}, r.checkRemovals()
}

func (r reader) readServices(ctx context.Context, b blueprint, images map[string]compose.Image) (all map[string]serviceFacts, err error) {
	all = map[string]serviceFacts{}
	for _, s := range r.change.staying() {
		all[s.Name], err = r.readService(ctx, b, s, images[s.Name])
		if err != nil {
			return nil, fmt.Errorf("service %q: %w", s.Name, err)
		}
	}
	return all, nil
}

func (r reader) readService(ctx context.Context, b blueprint, s ServiceChange, image compose.Image) (found serviceFacts, err error) {
	if s.StaysStopped() {
		found.now = r.deployed.now[s.Want.App.Name]
		if found.now == nil || found.now.record == nil {
			return found, refuse("its instances have changed since the plan. Run `terraform plan` again")
		}
		return found, nil
	}

	found.now, err = r.presentOf(ctx, s)
	if err != nil {
		return found, err
	}

	a, gate := b.appOf(*s.service, image)
	if image.Digest != "" && s.Plan.Has(plan.Create, plan.Replace) {
		r.engine.Instances().Log(ctx, fmt.Sprintf("%s is healthy if %s", a.Name, gate.Text), nil)
	}

	found.database, err = r.checkVersion(ctx, s, a, image)
	if err != nil {
		return found, fmt.Errorf("%w: %w%s", inventory.ErrRefused, err, r.wayBack(ctx, s, image))
	}
	return found, nil
}

// checkRemovals refuses to remove a service that the plan doesn't know.
func (r reader) checkRemovals() error {
	for _, s := range slices.Backward(r.change.leaving(r.deployed.now)) {
		if r.change.prior != nil && r.change.known.Services[s.Seen.Name] == nil {
			return refuse("service %q would be removed, but the plan doesn't show that. Run `terraform plan` again", s.Name)
		}
	}
	return nil
}

func (r reader) missingArchives() (names []string) {
	for _, s := range r.change.Storage {
		if info, err := os.Stat(s.From); deploy.IsArchive(s.From) && (err != nil || !info.Mode().IsRegular()) {
			names = append(names, s.From)
		}
	}
	return names
}

// checkName refuses to create a stack that exists. An interrupted creation goes on.
func (r reader) checkName() error {
	if r.change.prior != nil || !r.deployed.now.WasCreated() {
		return nil
	}
	return fmt.Errorf("%w: a stack of this name already exists. To manage it, run `terraform import homelabops_stack.<name> %s`. "+
		"Otherwise choose another name, or remove create_before_destroy", inventory.ErrExists, r.change.Input.Name)
}

// presentOf returns a service as it is now. The error is inventory.ErrExists if another resource has its name.
func (r reader) presentOf(ctx context.Context, s ServiceChange) (*Service, error) {
	name := s.Want.App.Name
	if now := r.deployed.now[name]; now != nil {
		return now, nil
	}

	seen, err := r.engine.Observe(ctx, name, inventory.App{})
	if err != nil {
		return nil, err
	}
	if seen.First() != nil {
		return nil, fmt.Errorf("%w: App %q belongs to another resource. Rename it, or choose another name for the stack", inventory.ErrExists, name)
	}
	return &Service{Seen: seen}, nil
}

// withAdoptions reads the files of a new stack again, if only its kept or restored volumes tell that a folder is adopted. All its services
// get new instances anyway, so the plan stays the same.
func (r reader) withAdoptions(ctx context.Context) (Change, error) {
	c := r.change
	if r.change.prior != nil {
		return c, nil
	}

	input := r.change.Input
	input.Copied = nil
	for _, have := range r.deployed.volumes {
		if r.deployed.hasAdopted(have) {
			input.Copied = append(input.Copied, have.Config[app.KeyAdopted])
		}
	}
	if len(input.Copied) == 0 {
		return c, nil
	}
	project, err := compose.Load(ctx, input)
	if err != nil {
		return c, refuse("%s", err)
	}

	c.Project = project
	c.Services = each(c.Services, func(s ServiceChange) ServiceChange {
		at := slices.IndexFunc(project.Services, func(one compose.Service) bool { return one.Name == s.Name })
		if at < 0 {
			return s
		}

		s.service = &project.Services[at]
		a, _ := c.appOf(*s.service, compose.Image{})
		s.Want.App.Volumes = a.Volumes
		s.Want.App.Devices = a.Devices
		return s
	})
	return c, nil
}

// writtenKeys returns facts.written.
func (r reader) writtenKeys(b blueprint, images map[string]compose.Image) map[string]string {
	keys := map[string]string{}
	for _, s := range r.change.staying() {
		image := images[s.Name]
		if s.StaysStopped() {
			image = r.deployed.now[s.Want.App.Name].Facts
		}

		a, _ := b.overridden(*s.service).WithImage(image)
		for _, v := range a.Volumes {
			if v.Common != nil {
				keys[b.withStorage(v).Common.Name()] = v.Common.Key
			}
		}
	}
	return keys
}

// pools returns those that the stack uses, or is to use.
func (b blueprint) pools(now Services) []string {
	pools := []string{b.StoragePool}
	for _, s := range now {
		pools = append(pools, s.Seen.MountedPools()...)
	}
	for _, s := range b.Storage {
		pools = append(pools, s.Pool)
	}
	return pools
}
