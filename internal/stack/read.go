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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file begins the read step, which collects what a Change cannot know from the Terraform state: the current instances and volumes on the server,
// and the metadata of new images. The result is a value of type facts.

// reader queries the server and the image registries for a change. Its methods return their results instead of storing them.
type reader struct {
	change     Change
	deployed   deployed
	engine     *rollout.Engine
	fileClient *incus.Client
}

// newReader reads the stack's instances, volumes and data history from the server, and returns a reader that holds them. The data history
// records which image builds have run on the stack's data, in its volumes and outside them.
func newReader(ctx context.Context, c Change, e *rollout.Engine, files *incus.Client) (reader, error) {
	now, err := Observe(ctx, e, c.Input.Name, nil /* no prior services */)
	if err != nil {
		return reader{}, err
	}
	if c.priorState == nil {
		// A destroyed stack of the same name may have left images on the server.
		e, err = retained.On(e).WithKeptImages(ctx, now.Workload(c.Input.Name))
		if err != nil {
			return reader{}, err
		}
	}

	past, outside, err := c.readDataHistory(ctx, e, now)
	if err != nil {
		return reader{}, err
	}
	volumes, err := deploy.Volumes(ctx, e, c.Input.Name, c.pools(now))
	if err != nil {
		return reader{}, err
	}

	found := deployed{services: now, volumes: volumes, dataHistory: past, outsideHistory: outside}
	if c.usesRestorePoint() {
		found.copiedAtRestorePoint, err = found.readCopiedAt(ctx, e.Incus, c.RestorePoint)
	}
	return reader{change: c, deployed: found, engine: e, fileClient: files}, err
}

func (r reader) fileReader() fileReader {
	return fileReader{deployed: r.deployed, client: r.fileClient}
}

// readFacts collects all facts for the change. It returns an error as soon as it finds a reason to reject the change. inheritedDigests maps an image
// name to the digest that services on existing data must use.
func (r reader) readFacts(ctx context.Context, inheritedDigests map[string]string) (f facts, err error) {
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
	images, imageErrors, err := r.readImages(ctx, inheritedDigests)
	if err != nil {
		return f, err
	}

	server, err := r.engine.Incus.GetServer(ctx)
	if err != nil {
		return f, err
	}

	// Repeat the planning decisions that depend on what was read: the names of folders and volumes, and the placement.
	b := r.change.appBuilder
	b.sharedFolderKeys = b.sharedFolderKeys.withFolders(r.deployed.dataHistory.History)
	b, err = b.withPlacement(func(s compose.Service) compose.Image { return images[s.Name] }) // new images may add volumes
	if err != nil {
		return f, fmt.Errorf("%w: %w", inventory.ErrRefused, err)
	}
	b.volumeKeys = b.volumeKeys.withUnmounted(r.deployed.volumes)
	if b.cluster != nil {
		if err := cmp.Or(b.checkNodes(nodes), r.change.checkAbandons(), r.change.checkLostData(r.deployed, b.placement.DataNode)); err != nil {
			return f, err
		}
	}

	services, err := r.readServices(ctx, b, images)
	if err != nil {
		return f, err
	}
	// PostgreSQL services with unlogged tables are stopped for the restore point instead of frozen, because restoring it would empty those tables.
	// Neighbours are the workloads outside the stack that a service is connected to.
	change := r.withUnloggedStopped(ctx).withNeighbours(r.deployed.services)

	return facts{
		builder: b, change: change, deployed: r.deployed,
		serverFingerprint: server.Environment.CertificateFingerprint, nodes: nodes, images: images, imageErrors: imageErrors, services: services,
		composeKeys: r.composeKeys(b, images), movedFiles: r.findMovedFiles(ctx), missingArchives: r.missingArchives(),
	}, r.checkRemovals()
}

func (r reader) readServices(ctx context.Context, b appBuilder, images map[string]compose.Image) (all map[string]serviceFacts, err error) {
	all = map[string]serviceFacts{}
	for _, s := range r.change.remainingServices() {
		all[s.Name], err = r.readService(ctx, b, s, images[s.Name])
		if err != nil {
			return nil, fmt.Errorf("service %q: %w", s.Name, err)
		}
	}
	return all, nil
}

// readService reads the current state of one service, and checks that its new image is compatible with its database files.
func (r reader) readService(ctx context.Context, b appBuilder, s ServiceChange, image compose.Image) (found serviceFacts, err error) {
	if s.StaysStopped() {
		found.current = r.deployed.services[s.Want.App.Name]
		if found.current == nil || found.current.record == nil {
			return found, refuse("its instances have changed since the plan. Run `terraform plan` again")
		}
		return found, nil
	}

	found.current, err = r.currentService(ctx, s)
	if err != nil {
		return found, err
	}

	a, gate := b.appOf(*s.compose, image)
	if image.Digest != "" && s.Plan.Has(plan.Create, plan.Replace) {
		r.engine.Instances().Log(ctx, fmt.Sprintf("%s is healthy if %s", a.Name, gate.Text), nil)
	}

	found.database, err = r.checkVersion(ctx, s, a, image)
	if err != nil {
		return found, fmt.Errorf("%w: %w%s", inventory.ErrRefused, err, r.restorePointHint(ctx, s, image))
	}
	return found, nil
}

// checkRemovals returns an error if the apply would remove a service that the plan did not know about.
func (r reader) checkRemovals() error {
	for _, s := range slices.Backward(r.change.removedServices(r.deployed.services)) {
		if r.change.priorState != nil && r.change.privateState.Services[s.Observed.Name] == nil {
			return refuse("service %q would be removed, but the plan doesn't show that. Run `terraform plan` again", s.Name)
		}
	}
	return nil
}

// missingArchives returns the archives named in import_from that do not exist on the machine that runs Terraform.
func (r reader) missingArchives() (names []string) {
	for _, s := range r.change.VolumeSettings {
		if info, err := os.Stat(s.ImportFrom); deploy.IsArchive(s.ImportFrom) && (err != nil || !info.Mode().IsRegular()) {
			names = append(names, s.ImportFrom)
		}
	}
	return names
}

// checkName returns an error if the change would create a stack that already exists. An interrupted creation may continue.
func (r reader) checkName() error {
	if r.change.priorState != nil || !r.deployed.services.WasCreated() {
		return nil
	}
	return fmt.Errorf("%w: a stack of this name already exists. To manage it, run `terraform import homelabops_stack.<name> %s`. "+
		"Otherwise choose another name, or remove create_before_destroy", inventory.ErrExists, r.change.Input.Name)
}

// currentService returns the current state of a service, which has no instances if the service is new. It returns inventory.ErrExists if another resource
// uses the service's App name.
func (r reader) currentService(ctx context.Context, s ServiceChange) (*Service, error) {
	name := s.Want.App.Name
	if now := r.deployed.services[name]; now != nil {
		return now, nil
	}

	seen, err := r.engine.Observe(ctx, name, inventory.App{})
	if err != nil {
		return nil, err
	}
	if seen.First() != nil {
		return nil, fmt.Errorf("%w: App %q belongs to another resource. Rename it, or choose another name for the stack", inventory.ErrExists, name)
	}
	return &Service{Observed: seen}, nil
}

// withAdoptions reloads the Compose files of a new stack if leftover or restored volumes show that server folders were already adopted, that is, copied
// into volumes by adopt_folders. Such a folder must remain a volume, however the services mount it. The first load could not know about these
// folders, because the stack had no services. Terraform's plan stays the same, since all services get new instances anyway.
func (r reader) withAdoptions(ctx context.Context) (Change, error) {
	c := r.change
	if r.change.priorState != nil {
		return c, nil
	}

	input := r.change.Input
	input.CopiedFolders = nil // the adopted folders that volumes have already replaced
	for _, stored := range r.deployed.volumes {
		if r.deployed.hasAdoptedFolder(stored) {
			input.CopiedFolders = append(input.CopiedFolders, stored.Config[app.KeyAdopted])
		}
	}
	if len(input.CopiedFolders) == 0 {
		return c, nil
	}
	project, err := compose.Load(ctx, input)
	if err != nil {
		return c, refuse("%s", err)
	}

	c.Project = project
	c.Services = mapSlice(c.Services, func(s ServiceChange) ServiceChange {
		at := slices.IndexFunc(project.Services, func(one compose.Service) bool { return one.Name == s.Name })
		if at < 0 {
			return s
		}

		s.compose = &project.Services[at]
		a, _ := c.appOf(*s.compose, compose.Image{})
		s.Want.App.Volumes = a.Volumes
		s.Want.App.Devices = a.Devices
		return s
	})
	return c, nil
}

// composeKeys maps the Incus name of each mounted volume to its key in the Compose files.
func (r reader) composeKeys(b appBuilder, images map[string]compose.Image) map[string]string {
	keys := map[string]string{}
	for _, s := range r.change.remainingServices() {
		image := images[s.Name]
		if s.StaysStopped() {
			image = r.deployed.services[s.Want.App.Name].ImageInfo
		}

		a, _ := b.withOverrides(*s.compose).WithImage(image)
		for _, v := range a.Volumes {
			if v.Common != nil {
				keys[b.withVolumeSettings(v).Common.Name()] = v.Common.Key
			}
		}
	}
	return keys
}

// pools returns the storage pools that the stack uses now or after the change. The result may contain duplicates and empty names.
func (b appBuilder) pools(now Services) []string {
	pools := []string{b.StoragePool}
	for _, s := range now {
		pools = append(pools, s.Observed.MountedPools()...)
	}
	for _, s := range b.VolumeSettings {
		pools = append(pools, s.Pool)
	}
	return pools
}
