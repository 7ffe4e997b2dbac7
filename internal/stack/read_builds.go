package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file chooses the image build for each service, and reads its metadata. Data can outlive its instances, for example when a stack is destroyed
// and created again. The stack therefore keeps a history of the builds that have run on its data, so that a tag which has moved in the meantime does
// not start an unsuitable build on that data.

// Workload converts the services to the form in which package retained identifies a stack.
func (all Services) Workload(stack string) retained.Workload {
	w := retained.Workload{Name: stack, IsStack: true, SharesNetwork: all.Layout().IsShared(stack)}
	w.ImageOf = func(i *inventory.Instance) string { return cmp.Or(all[i.Tags.App], &Service{}).Image }
	for _, s := range all.Sorted() {
		w.Apps = append(w.Apps, s.Observed)
	}
	return w
}

// readDataHistory returns the history of the builds that have run on the stack's data. now holds the existing services.
//
// One history is stored on the volumes. Another, the outside history, is stored in an Incus profile, and covers data outside volumes, such as server
// folders. The first result holds the newer of the two. The second is the outside history, or nil if the stack has no such data, or if its volumes are
// about to be restored from a backup.
func (c Change) readDataHistory(ctx context.Context, e *rollout.Engine, now Services) (retained.DataHistory, *retained.OutsideHistory, error) {
	workload := now.Workload(c.Input.Name)
	workload.Pools = c.pools(now)
	names, err := c.formerApps(ctx, e, now)
	if err != nil {
		return retained.DataHistory{}, nil, err
	}
	for _, s := range c.Services {
		names = append(names, s.Want.App.Name)
	}
	for _, name := range names {
		workload.Apps = append(workload.Apps, inventory.App{Name: name})
	}

	past, err := retained.On(e).ReadDataHistory(ctx, workload)
	hasVolumes := slices.ContainsFunc(c.Services, func(s ServiceChange) bool { return len(s.Want.App.Volumes) > 0 })
	backupDecides := c.RestoresBackup && hasVolumes && len(past.Volumes) == 0 // the volumes and their history will come from the backup
	if err != nil || backupDecides {
		return past, nil, err
	}

	hasData, err := c.hasDataOutside(ctx, e)
	hasData = hasData || c.sharedRoot() != ""        // shared storage is outside volumes too
	mayHaveShared := c.cluster != nil && now.Empty() // a destroyed stack may have left data in shared storage
	if err != nil || (!hasData && !mayHaveShared) {
		return past, nil, err
	}

	outside, err := retained.On(e).ReadOutsideHistory(ctx, workload)
	if !hasData && len(outside.SharedPaths()) == 0 { // no destroyed stack has left data in shared storage
		return past, nil, err
	}
	past.History = workload.UpdateHistory(volume.NewestHistory(past.Volumes).OrNewer(outside.History))
	return past, &outside, err
}

// formerApps returns the App names of a destroyed stack's services that have left per-replica volumes behind. Such volumes are tagged with their App
// but not with their stack. They are recognized by their history, which names a service for which their App's name is STACK-SERVICE.
func (c Change) formerApps(ctx context.Context, e *rollout.Engine, now Services) (names []string, err error) {
	if !now.Empty() {
		return nil, nil
	}
	left, err := e.Volumes(c.pools(now)).Where(ctx, nil /* no extra pools */, volume.NamesOf(c.Input.Name), func(v volume.Stored) bool {
		return slices.ContainsFunc(plan.ParseHistory(v.Config).Builds, func(b plan.Build) bool {
			return b.Service != "" && v.Config[app.KeyApp] == c.Input.Name+"-"+compose.VolumeKey(b.Service)
		})
	})
	for _, v := range left {
		names = append(names, v.Config[app.KeyApp])
	}
	return names, err
}

// hasDataOutside reports whether any service can write to data outside the stack's volumes.
func (c Change) hasDataOutside(ctx context.Context, e *rollout.Engine) (bool, error) {
	writes := func(s ServiceChange) bool { return follow.WritesOutside(s.Want.App) || c.joinsOtherStacks(s) }
	if slices.ContainsFunc(c.Services, writes) {
		return true, nil
	}
	return follow.ProfilesHoldData(ctx, e, c.Profiles)
}

// inheritedBuilds decides which build the services that start on existing data get. digests maps an image name to the digest to use, so that
// services with the same image get the same build. held warns about the images that do not get the latest build of their tag.
func (r reader) inheritedBuilds(ctx context.Context) (digests map[string]string, held app.Warnings, err error) {
	digests = map[string]string{}
	if len(r.deployed.dataHistory.Volumes) == 0 && r.deployed.outsideHistory == nil {
		return digests, held, nil
	}

	for _, s := range r.change.Services {
		name := s.Want.App.Image
		// last is the build that last ran on the service's data. neverPromoted means that it only ran as a candidate, which never got to serve.
		last, neverPromoted, known := r.deployed.dataHistory.History.LastBuildOnData(s.Name, name)
		_, hasPromotedBuild := r.deployed.dataHistory.History.FollowedBuild(s.Name, name)

		isDeployed := s.existing != nil && hasPromotedBuild
		buildIsDecided := isDeployed || s.Want.Expected.Digest != "" || s.Want.Expected.Fingerprint != ""
		if !known || buildIsDecided || r.change.usesRestorePoint() || digests[name] != "" {
			continue
		}
		// The user has chosen another image name. If all of the service's data is in volumes, checkVersion decides whether that image may start on it.
		if last.Image != name && !follow.WritesOutside(s.Want.App) {
			continue
		}

		inheritor := follow.Inheritor{
			Last: last, NeverPromoted: neverPromoted, SameName: last.Image == name,
			FollowsTag: r.change.FollowTags, VersionArg: r.change.Overrides[s.Name].Version,
		}
		inheritor.Read(ctx, r.engine, ServiceKind, name)
		choice := inheritor.Choose()
		versionHint := fmt.Sprintf(". In a stack, `version` is in overrides[%q]", s.Name)
		if choice.Refusal != "" {
			return nil, held, fmt.Errorf("service %q: %w: %s%s", s.Name, inventory.ErrRefused, choice.Refusal, versionHint+r.deployed.howToForget())
		}

		digests[name] = choice.Digest
		// HoldReason says why the latest build is not used. AwaitsRunningBuild only postpones the update to the next apply, so `version` would not help.
		if choice.HoldReason == follow.AwaitsRunningBuild {
			versionHint = ""
		}
		if choice.HoldReason != "" {
			held.Add(inheritor.Warning(name, choice.HoldReason+versionHint))
		}
	}
	return digests, held, nil
}

// howToForget returns a sentence for an error message that tells how to delete the history of the data outside volumes, or "" if no such history is stored.
func (d deployed) howToForget() string {
	if d.outsideHistory == nil || d.outsideHistory.Project == "" {
		return ""
	}
	return ". If its data outside volumes is gone, run " + d.outsideHistory.HowToForget()
}

// restoredBuilds returns the digest of each App's image in the restore point that the change returns to, keyed by App name.
func (r reader) restoredBuilds(ctx context.Context) (map[string]string, error) {
	if !r.change.usesRestorePoint() || len(r.deployed.services) == 0 {
		return nil, nil
	}

	var apps []string
	for _, s := range r.deployed.services.Sorted() {
		apps = append(apps, s.Observed.Name)
	}
	points, err := r.engine.RestorePoints(ctx, r.change.Input.Name, apps...)

	builds := map[string]string{}
	for _, p := range points {
		for _, s := range r.change.Services {
			if then, _ := p.App(s.Want.App.Name); p.Name == r.change.RestorePoint && then.Image == s.Want.App.Image {
				builds[then.Name] = then.Digest
			}
		}
	}
	return builds, err
}

// restorePointHint returns a hint for the error about a database downgrade. The hint names the latest restore point that was taken with the requested image.
// It is "" if there is none.
func (r reader) restorePointHint(ctx context.Context, s ServiceChange, image compose.Image) string {
	now := r.deployed.services[s.Want.App.Name]
	if now == nil || !image.Precedes(now.ImageInfo.Database) { // not a downgrade
		return ""
	}

	points, _ := r.engine.RestorePoints(ctx, r.change.Input.Name, now.Observed.Name) // the hint is optional, so errors are ignored
	for _, p := range points {
		if then, _ := p.App(now.Observed.Name); then.Image == s.Want.App.Image {
			return fmt.Sprintf(". Or return to the data from %s: set restore_point = %q", p.When(), p.Name)
		}
	}
	return ""
}

// readImages returns the metadata of each service's image, keyed by service name. imageErrors has one error per image that could not be read.
func (r reader) readImages(ctx context.Context, inheritedDigests map[string]string) (images map[string]compose.Image, imageErrors []error, err error) {
	server, err := r.engine.Incus.GetServer(ctx)
	if err != nil {
		return nil, nil, err
	}
	restored, err := r.restoredBuilds(ctx)
	if err != nil {
		return nil, nil, err
	}

	images = map[string]compose.Image{}
	for _, s := range r.change.remainingServices() {
		a := s.Want.App
		images[s.Name], err = r.imageOf(ctx, s, restored[a.Name], inheritedDigests[a.Image], server.Environment.Architectures)
		if err != nil {
			imageErrors = append(imageErrors, fmt.Errorf("service %q: could not read the configuration of image %q: %w", s.Name, a.Image, err))
		}
	}
	return images, imageErrors, nil
}

// imageOf returns the metadata of the service's image, and only queries the registry if the stored metadata does not apply. restored and inherited are
// the digests from restoredBuilds and inheritedBuilds, and may be empty.
func (r reader) imageOf(ctx context.Context, s ServiceChange, restored, inherited string, architectures []string) (compose.Image, error) {
	name := s.Want.App.Image
	if restored != "" {
		if facts, err := r.readImage(ctx, name, restored, architectures); err == nil { // go on after an error: Incus still has the restored image
			return facts, nil
		}
	}
	// The service keeps its build unless its image name changes, or it is updated to a newer build of its tag (movedTag).
	if stored := s.existing; stored != nil && stored.Image == name && stored.ImageInfo.Digest != "" && s.movedTag == nil {
		return stored.ImageInfo, nil
	}
	return r.readImage(ctx, name, cmp.Or(s.Want.Expected.Digest, inherited), architectures)
}

// readImage reads the metadata of an image from its registry. If digest is empty, it uses the tag in name.
func (r reader) readImage(ctx context.Context, name, digest string, architectures []string) (compose.Image, error) {
	at, ok := image.RegistryName(name, r.engine.Remotes)
	if !ok || r.engine.Registry == nil {
		return compose.Image{}, errors.New("it is in no container registry")
	}
	at.Reference = cmp.Or(digest, at.Reference)
	config, err := r.engine.Registry.Config(ctx, at, architectures...)
	if err != nil {
		return compose.Image{}, err
	}
	return compose.ImageOf(config), nil
}
