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

// requests is the result of the request step. deployment is the input for package deploy and the engine, and the other fields are for the checks.
type requests struct {
	deployment deploy.Stack
	remounts   []remount
	storage    storagePlan
	warnings   app.Warnings
}

// serviceRequest is the request for one service, together with its by-products.
type serviceRequest struct {
	want     plan.Request
	record   *record
	copied   map[string]map[string]string // the digests of the copied files, by volume and path; see record.Copied
	warnings app.Warnings
}

// requests builds the requests of the stack. Plans and applies both use it, so they check the same requests.
func (f facts) requests() requests {
	d := deploy.Stack{Network: f.resolved.Network, Former: f.deployed.now.Layout(), Pools: f.resolved.pools(f.deployed.now)}
	if f.resolved.cluster != nil {
		d.OnCluster = true
		d.Partial = f.change.abandonsNode() || len(f.resolved.lost) > 0
		d.Fenced = f.fencedNodes()
	}

	var warnings app.Warnings
	copied := map[string]map[string]string{}
	for order, s := range f.change.remainingServices() {
		request := f.requestOf(order, s)
		d.Services = append(d.Services, request.want)
		d.Layout = append(d.Layout, request.record.member(s.Plan.Tasks[0].Instance, f.services[s.Name].now.Seen))
		if s.IsStopped() {
			d.Stopped = append(d.Stopped, s.Want.App.Name)
		}
		maps.Copy(copied, request.copied)
		warnings.Add(request.warnings...)
	}
	warnings.Add(f.closeRoutes(d.Services)...)
	for _, s := range slices.Backward(f.change.removedServices(f.deployed.now)) {
		d.Services = slices.Insert(d.Services, firstDependent(d.Services, s.Seen.Name), f.removalOf(s)) // a rollback starts them in this order
	}

	remounts, shifts := f.findRemounts(d.Services)
	warnings.Add(shifts...)
	remounts = f.withStorageChanges(remounts, d.Services)
	d.Shared = f.planShared(d.Services, remounts)
	warnings.Add(f.sharedFolderWarnings(d.Shared, remounts)...)
	storage := f.planStorage(d.Services, remounts)
	d.Imports = storage.imports
	d.Tags = f.volumeTags(copied, storage.imports)

	if importsInDowntime(d.Imports) { // a rehearsal needs the data, but such a volume is empty until the services stop
		for n := range d.Services {
			d.Services[n].Rollout.Rehearse = false
		}
	}
	return requests{deployment: d, remounts: remounts, storage: storage, warnings: warnings}
}

// importsInDowntime reports whether any import has to run while the services are stopped.
func importsInDowntime(all []deploy.Import) bool {
	return slices.ContainsFunc(all, func(i deploy.Import) bool { return i.Stopped })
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
		for _, name := range f.services[s.Name].database.volumes {
			tag(name, app.KeyData, f.images[s.Name].Software+" "+f.images[s.Name].Version)
		}
	}
	for name, folder := range f.leftShared() {
		tag(name, keyLeftShared, folder)
	}
	for name, digests := range copied {
		text, _ := json.Marshal(digests) // can't fail for strings
		tag(name, app.KeyCopied, string(text))
	}

	for name := range f.deployed.volumes {
		if f.deployed.isMounted(name) || f.resolved.Project.Mounts(name) { // a killed apply may have left this tag behind
			tag(name, app.KeyImporting, "")
		}
	}
	for _, i := range imports {
		if i.Stopped {
			tag(i.Volume.Common.Name(), app.KeyImporting, "")
		}
	}
	return all
}

// requestOf builds the request for a service that is in the Compose files. order is its position in the start order.
func (f facts) requestOf(order int, s ServiceChange) serviceRequest {
	now, image := f.services[s.Name].now, f.images[s.Name]
	if s.StaysStopped() {
		return f.requestOfStopped(order, s, now)
	}

	want := s.Want
	want.DesiredState, _ = f.resolved.desired(*s.service, image)
	s.applyUpdateConfig(&want)
	record := f.resolved.newRecord(*s.service, order, image, want.DesiredState)
	record.Arguments = f.resolved.Packed

	want.Arguments = record.encode()
	want.Listing = f.resolved.listingOf(*s.service, image)
	want.RestorePoint = s.Want.RestorePoint
	want.Ended = now.Ended
	want.Prior = f.priorOf(s, now)
	want.Expected = f.expectedOf(s)
	want.LastRan = f.deployed.lastRan(s, want)
	want.Start = plan.Startup{
		Listens: s.service.Listens(image), Loose: s.service.Loose, Retry: s.service.Retry, Tries: want.Start.Tries,
		Patience: f.startupTimeout(s, now, want.App),
		Empty:    f.resolved.Overrides[s.Name].StartEmpty, Accepts: f.resolved.Overrides[s.Name].Version,
	}
	want.App.Variables = f.resolved.Secrets

	request := f.prepareVolumes(want, record.Copied)
	request.record = record
	if image.Digest != "" && f.resolved.overridden(*s.service).Unguarded(image) {
		request.warnings.Addf("VPN without a health check", "the services on the network of %s may start before its tunnel is up, and then connect directly. "+
			"Give it a health check with a command that passes only when the tunnel works.", s.Name)
	}
	return request
}

// priorOf returns the service's previous state for the engine, updated from the current instances.
func (f facts) priorOf(s ServiceChange, now *Service) plan.Prior {
	prior := s.Want.Prior
	prior.New = now.Seen.First() == nil
	if now.Rendered != nil {
		prior.Config = new(now.record.Config.load())
		prior.Config.App = f.resolved.withSecretsForOld(prior.Config.App)
	}
	return prior
}

// expectedOf returns the image build and the instances that the plan has promised for the service, so that the apply does not deviate from the plan.
func (f facts) expectedOf(s ServiceChange) plan.Expected {
	expected := s.Want.Expected
	if expected.Fingerprint == "" && !f.change.restores() {
		expected.Digest = cmp.Or(expected.Digest, f.images[s.Name].Digest) // pin the build, because the tag may move at any time
	}
	if f.change.prior == nil { // an interrupted creation may have left instances that the plan doesn't know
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
	const margin = 5 * time.Second // Docker's interval doesn't include the checks themselves
	if s.service.GivesUp == 0 || !f.resolved.Policy.FollowsWork || f.mayMigrate() {
		return 0
	}

	hasCommand := a.Health != nil && a.Health.Exec != nil
	if f.resolved.Overrides[s.Name].Health != nil || !hasCommand || a.Health.Exec.Listens != 0 {
		return 0
	}

	last := 0
	if i := now.Seen.First(); i != nil {
		last, _ = strconv.Atoi(i.Config[app.KeyStartup])
	}
	return max(s.service.GivesUp, 2*time.Duration(last)*time.Second) + margin
}

// mayMigrate reports whether any service starts a new image while the stack has data, which that image might migrate.
func (f facts) mayMigrate() bool {
	hasData := f.change.prior != nil || len(f.deployed.volumes) > 0 || f.resolved.imports()
	return hasData && slices.ContainsFunc(f.change.Services, func(s ServiceChange) bool { return !s.Removed() && !s.keepsImage() })
}

// requestOfStopped builds the request for a service that stays stopped. The service keeps its stored configuration, and only the settings of the
// whole stack are updated.
func (f facts) requestOfStopped(order int, s ServiceChange, now *Service) serviceRequest {
	want := s.Want
	want.DesiredState = now.record.Config.load()
	want.Rollout = f.resolved.Policy
	want.App.Backup = f.resolved.Backup
	want.RestorePoint = s.Want.RestorePoint
	want.Prior = f.priorOf(s, now)
	want.Expected = plan.Expected{}

	kept := *now.record
	kept.Arguments = f.resolved.Packed
	kept.Digest = f.resolved.Project.Digest
	kept.Services = each(f.resolved.Project.Services, func(other compose.Service) string { return other.Name })
	kept.Summary.Order = order
	kept.Config = storeConfig(want.DesiredState)
	want.Arguments = kept.encode()
	want.Listing = f.resolved.listingOf(*s.service, now.Facts)
	want.App = f.resolved.withSecretsForOld(want.App)

	q := f.prepareVolumes(want, nil)
	q.record = &kept
	return q
}

// removalOf builds the request that removes a service, which is a request for zero replicas.
func (f facts) removalOf(s *Service) plan.Request {
	want := plan.Request{Prior: plan.Prior{App: s.Seen}, Ended: s.Ended}
	want.App = renderer.App{AppSpec: renderer.AppSpec{Name: s.Seen.Name, Type: compose.AppType, Owner: f.resolved.Input.Name}}
	want.Health = f.resolved.DefaultChecks
	if s.record != nil {
		want.DesiredState = s.record.Config.load()
		want = f.prepareVolumes(want, nil).want
		want.App = f.resolved.withSecretsForOld(want.App)
		want.Prior.Config = new(want.DesiredState)
	}

	want.Replicas = app.Replicas{}
	want.Nodes = nil
	want.Node = cmp.Or(f.resolved.placed.Data, want.Node)
	want.App.Replicas = 0
	want.Rollout = f.resolved.Policy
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
	if !rotated && !renderer.HasPlaceholder(a.Reveal(command)[0]) {
		return a
	}

	if probe.Listens != 0 {
		a.Health = &renderer.Health{TCP: &renderer.TCPProbe{Port: probe.Listens}}
		return a
	}
	a.Health = nil
	a.IgnoresImageCheck = true
	return a
}

// fencedNodes returns the nodes that need a fence profile (see app.FenceName), which are those with instances before or after the change. Only stacks
// with fixed addresses use fences.
func (f facts) fencedNodes() (nodes []string) {
	if !f.resolved.addressed {
		return nil
	}

	for _, n := range f.resolved.cluster.Nodes {
		hasInstances := f.deployed.now.any(func(s *Service) bool { return slices.Contains(s.Nodes(), n.Name) })
		if hasInstances || len(f.resolved.placed.ServicesOn(n.Name)) > 0 {
			nodes = append(nodes, n.Name)
		}
	}
	return nodes
}

// lastRan returns the build that last ran on the service's data, keyed by replica, or nil if it is unknown.
func (p deployed) lastRan(s ServiceChange, want plan.Request) map[string]plan.Build {
	last, known := p.past.History.FollowedBuild(s.Name, want.App.Image)
	if !known {
		return nil
	}
	all := map[string]plan.Build{}
	for _, r := range want.ReplicaList() {
		all[r.Key] = last
	}
	return all
}
