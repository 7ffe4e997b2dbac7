package stack

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file builds the requests for the rollout engine, one per service, from the Change and the facts that were read from the server. It does no I/O.
// Each request includes the service's record, a description of the service that is stored on its instances.

// requests is the result of the request step. deployment is the input for package deploy and the engine, and the other fields are for the checks.
type requests struct {
	deployment deploy.Stack
	remounts   []remount
	storage    storagePlan
	warnings   app.Warnings
}

// serviceRequest is the request for one service, together with its by-products.
type serviceRequest struct {
	want          plan.Request
	record        *record
	copiedDigests map[string]map[string]string // the digests of the copied files, by volume and path
	warnings      app.Warnings
}

// requests builds the requests of the stack. Plans and applies both use it, so they check the same requests.
func (f facts) requests() requests {
	d := deploy.Stack{Network: f.builder.Network, FormerLayout: f.deployed.services.Layout(), Pools: f.builder.pools(f.deployed.services)}
	if f.builder.cluster != nil {
		d.OnCluster = true
		d.IsFormerPartial = f.change.abandonsNode() || len(f.builder.lostNodes) > 0 // FormerLayout lacks the services on those nodes
		d.FencedNodes = f.fencedNodes()
	}

	var warnings app.Warnings
	copied := map[string]map[string]string{}
	for order, s := range f.change.remainingServices() {
		request := f.requestOf(order, s)
		d.Services = append(d.Services, request.want)
		d.Layout = append(d.Layout, request.record.networkMember(s.Plan.Tasks[0].Instance, f.services[s.Name].current.Observed))
		if s.IsStopped() {
			d.Stopped = append(d.Stopped, s.Want.App.Name)
		}
		maps.Copy(copied, request.copiedDigests)
		warnings.Add(request.warnings...)
	}
	warnings.Add(f.closeRoutes(d.Services)...) // also marks the requests of services that proxies must not route to during the update
	// Insert each removed service before the services that depended on it, because a rollback starts the old instances in the order of d.Services.
	for _, s := range slices.Backward(f.change.removedServices(f.deployed.services)) {
		d.Services = slices.Insert(d.Services, firstDependent(d.Services, s.Observed.Name), f.removalOf(s))
	}

	// Plan the storage. A remount is a path in a container that gets different storage, and an import fills a new volume with existing data.
	remounts, pathWarnings := f.findRemounts(d.Services)
	warnings.Add(pathWarnings...)
	remounts = f.withStorageChanges(remounts, d.Services)
	d.Shared = f.planShared(d.Services, remounts)
	warnings.Add(f.sharedFolderWarnings(d.Shared, remounts)...)
	storage := f.planStorage(d.Services, remounts)
	d.Imports = storage.imports
	d.Tags = f.volumeTags(copied, storage.imports)

	// A rehearsal tries the update on a copy of the data first. That is impossible if a volume stays empty until the services stop.
	if importsInDowntime(d.Imports) {
		for n := range d.Services {
			d.Services[n].Rollout.Rehearse = false
		}
	}
	return requests{deployment: d, remounts: remounts, storage: storage, warnings: warnings}
}

// importsInDowntime reports whether any import has to run while the services are stopped.
func importsInDowntime(all []deploy.Import) bool {
	return slices.ContainsFunc(all, func(i deploy.Import) bool { return i.WaitsForStop })
}

// volumeTags returns the tags to set on each volume after a successful apply, keyed by volume name. An empty value removes the tag.
func (f facts) volumeTags(copied map[string]map[string]string, imports []deploy.Import) map[string]map[string]string {
	all := map[string]map[string]string{}
	tag := func(name, key, value string) {
		if all[name] == nil {
			all[name] = map[string]string{}
		}
		all[name][key] = value
	}

	for _, s := range f.change.remainingServices() {
		for _, name := range f.services[s.Name].database.writableVolumes {
			tag(name, app.KeyDatabase, f.images[s.Name].Software+" "+f.images[s.Name].Version)
		}
	}
	for name, folder := range f.staleSharedFolders() {
		tag(name, keyLeftShared, folder)
	}
	for name, digests := range copied {
		text, _ := json.Marshal(digests) // can't fail for strings
		tag(name, app.KeyCopied, string(text))
	}

	// KeyImporting marks a volume whose import has not been followed by a successful update yet. Remove it from the volumes of this apply's imports, and
	// from all volumes in use, because a killed apply may have left it behind.
	for name := range f.deployed.volumes {
		if f.deployed.isMounted(name) || f.builder.Project.Mounts(name) {
			tag(name, app.KeyImporting, "")
		}
	}
	for _, i := range imports {
		if i.WaitsForStop {
			tag(i.Volume.Common.Name(), app.KeyImporting, "")
		}
	}
	return all
}

// requestOf builds the request for a service that is in the Compose files. order is its position in the start order.
func (f facts) requestOf(order int, s ServiceChange) serviceRequest {
	now, image := f.services[s.Name].current, f.images[s.Name]
	if s.StaysStopped() {
		return f.requestOfStopped(order, s, now)
	}

	want := s.Want
	want.DesiredState, _ = f.builder.desiredState(*s.compose, image)
	s.applyUpdateConfig(&want)
	record := f.builder.newRecord(*s.compose, order, image, want.DesiredState)
	record.Arguments = f.builder.Serialized // the arguments of the whole stack, for `terraform import`

	want.Arguments = record.encode()                      // the engine stores this text on the instances
	want.Listing = f.builder.listingOf(*s.compose, image) // the service's entry in the emulated Docker socket
	want.RestorePoint = s.Want.RestorePoint
	want.Ended = now.Ended
	want.Prior = f.priorOf(s, now)
	want.Expected = f.expectedOf(s)
	want.LastRan = f.deployed.lastBuildsOnData(s, want)
	want.Start = plan.Startup{
		Listens:    s.compose.Listens(image), // the service is certain to open its image's port
		Loose:      s.compose.Loose,          // the services not to wait for
		Retry:      s.compose.Retry,          // start the program again if it fails
		Tries:      want.Start.Tries,
		IsRestored: f.change.isRestoredFromBackup,
		Patience:   f.startupTimeout(s, now, want.App),
		Empty:      f.builder.Overrides[s.Name].StartEmpty, // the paths that may start without their data
		Accepts:    f.builder.Overrides[s.Name].Version,    // the database version that the user has accepted
	}
	want.App.Variables = f.builder.Secrets

	request := f.prepareVolumes(want, record.CopiedDigests)
	request.record = record
	return request
}

// priorOf returns the service's previous state for the engine, updated from the current instances.
func (f facts) priorOf(s ServiceChange, now *Service) plan.Prior {
	prior := s.Want.Prior
	prior.New = now.Observed.First() == nil
	if now.Rendered != nil { // the recorded configuration matches the instances
		prior.Config = new(now.record.Config.load())
		prior.Config.App = f.builder.withSecretsForOld(prior.Config.App)
	}
	return prior
}

// expectedOf returns the image build and the instances that the plan has promised for the service, so that the apply does not deviate from the plan.
func (f facts) expectedOf(s ServiceChange) plan.Expected {
	expected := s.Want.Expected
	if expected.Fingerprint == "" && !f.change.usesRestorePoint() {
		expected.Digest = cmp.Or(expected.Digest, f.images[s.Name].Digest) // pin the build, because the tag may move at any time
	}
	if f.change.priorState == nil { // an interrupted creation may have left instances that the plan doesn't know
		return expected
	}

	expected.Instances = s.Plan.Instances()
	expected.Generations = map[string]int{}
	for _, t := range s.Plan.Tasks {
		expected.Generations[t.Replica.Key] = t.Generation
	}
	return expected
}

// startupTimeout returns how long the health check of a new instance may fail before the update is given up, based on the `retries` of the Compose
// healthcheck. It returns 0, which means waiting until the rollout's deadline, if a shorter time could interrupt a data migration, or if the check or
// the deadline does not come from the Compose file.
func (f facts) startupTimeout(s ServiceChange, now *Service, a renderer.App) time.Duration {
	const margin = 5 * time.Second   // Docker's interval doesn't include the checks themselves
	retriesTime := s.compose.GivesUp // the time until the retries are used up; 0 if the file sets none
	hasDefaultDeadline := f.builder.Policy.FollowsWork
	if retriesTime == 0 || !hasDefaultDeadline || f.mayMigrate() {
		return 0
	}

	hasCommand := a.Health != nil && a.Health.Exec != nil
	// Listens is a port that must be open as well, which the Compose healthcheck doesn't ask for.
	if f.builder.Overrides[s.Name].Health != nil || !hasCommand || a.Health.Exec.Listens != 0 {
		return 0
	}

	lastStartupSeconds := 0
	if i := now.Observed.First(); i != nil {
		lastStartupSeconds, _ = strconv.Atoi(i.Config[app.KeyStartup])
	}
	// Allow at least twice the time that the current instance took to become healthy.
	return max(retriesTime, 2*time.Duration(lastStartupSeconds)*time.Second) + margin
}

// mayMigrate reports whether any service starts a new image while the stack has data, which that image might migrate.
func (f facts) mayMigrate() bool {
	hasData := f.change.priorState != nil || len(f.deployed.volumes) > 0 || f.builder.hasImports()
	return hasData && slices.ContainsFunc(f.change.Services, func(s ServiceChange) bool { return !s.Removed() && !s.keepsImage() })
}

// requestOfStopped builds the request for a service that stays stopped. The service keeps its stored configuration, and only the settings of the
// whole stack are updated.
func (f facts) requestOfStopped(order int, s ServiceChange, now *Service) serviceRequest {
	want := s.Want
	want.DesiredState = now.record.Config.load()
	want.Rollout = f.builder.Policy
	want.App.Backup = f.builder.Backup
	want.RestorePoint = s.Want.RestorePoint
	want.Prior = f.priorOf(s, now)
	want.Expected = plan.Expected{}

	updated := *now.record
	updated.Arguments = f.builder.Serialized
	updated.Digest = f.builder.Project.Digest
	updated.Services = mapSlice(f.builder.Project.Services, func(other compose.Service) string { return other.Name })
	updated.Summary.Order = order
	updated.Config = storeConfig(want.DesiredState)
	want.Arguments = updated.encode()
	want.Listing = f.builder.listingOf(*s.compose, now.ImageInfo)
	want.App = f.builder.withSecretsForOld(want.App)

	request := f.prepareVolumes(want, nil /* no local files */)
	request.record = &updated
	return request
}

// removalOf builds the request that removes a service, which is a request for zero replicas.
func (f facts) removalOf(s *Service) plan.Request {
	want := plan.Request{Prior: plan.Prior{App: s.Observed}, Ended: s.Ended}
	want.App = renderer.App{AppSpec: renderer.AppSpec{Name: s.Observed.Name, Type: compose.AppType, Owner: f.builder.Input.Name}}
	want.Health = f.builder.DefaultChecks
	if s.record != nil {
		want.DesiredState = s.record.Config.load()
		want = f.prepareVolumes(want, nil /* no local files */).want
		want.App = f.builder.withSecretsForOld(want.App)
		want.Prior.Config = new(want.DesiredState)
	}

	want.Replicas = app.Replicas{}
	want.Nodes = nil
	want.Node = cmp.Or(f.builder.placement.DataNode, want.Node)
	want.App.Replicas = 0
	want.Rollout = f.builder.Policy
	want.Endpoint = nil
	want.App.Ports = nil
	want.App.Upstreams = nil
	return want
}

// firstDependent returns the index of the first service whose previous configuration depends on the named App, or len(wants) if there is none.
func firstDependent(wants []plan.Request, name string) int {
	for n, want := range wants {
		if want.Prior.Config != nil && slices.Contains(want.Prior.Config.App.Named(), name) {
			return n
		}
	}
	return len(wants)
}

// withSecretsForOld adds the current secrets to the stored App of an existing instance. If the App's health check needs a secret that has since been
// rotated or removed, the check could not pass, so it is replaced by a TCP check or dropped.
func (b appBuilder) withSecretsForOld(a renderer.App) renderer.App {
	a.Variables = b.Secrets
	if a.Health == nil || a.Health.Exec == nil {
		return a
	}

	probe := a.Health.Exec
	command := strings.Join(probe.Command, " ")
	if !renderer.HasPlaceholder(command) {
		return a
	}
	rotated := a.SecretsVersion != "" && a.SecretsVersion != fmt.Sprint(b.SecretsVersion)
	if !rotated && !renderer.HasPlaceholder(a.Reveal(command)[0]) { // Reveal fills in the secrets, so a remaining placeholder is a removed secret
		return a
	}

	if probe.Listens != 0 { // the port that the check also requires to be open
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: probe.Listens}}
		return a
	}
	a.Health = nil
	a.IgnoresImageCheck = true
	return a
}

// fencedNodes returns the nodes that need a fence, which are those with instances before or after the change. A fence is a profile that can keep
// the instances of an abandoned node from starting. Only stacks with fixed addresses use fences.
func (f facts) fencedNodes() (nodes []string) {
	if !f.builder.hasFixedAddresses {
		return nil
	}

	for _, n := range f.builder.cluster.Nodes {
		hasInstances := f.deployed.services.any(func(s *Service) bool { return slices.Contains(s.Nodes(), n.Name) })
		if hasInstances || len(f.builder.placement.ServicesOn(n.Name)) > 0 {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}

// lastBuildsOnData returns the build that last ran on the service's data, keyed by replica, or nil if it is unknown.
func (d deployed) lastBuildsOnData(s ServiceChange, want plan.Request) map[string]plan.Build {
	last, known := d.dataHistory.History.FollowedBuild(s.Name, want.App.Image)
	if !known {
		return nil
	}
	all := map[string]plan.Build{}
	for _, r := range want.ReplicaList() {
		all[r.Key] = last
	}
	return all
}
