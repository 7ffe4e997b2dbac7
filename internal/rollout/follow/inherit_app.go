package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file applies the rules of Inheritor to a standalone App: it finds the build that last ran on the App's existing data, and decides which build may
// start on that data. Package stack does the same for the services of a stack.

// Inherit prepares the request of an App (or instance resource) whose new replicas start on existing data. It sets want.LastRan to the build
// that last ran on each replica's data, and pins the image with want.Expected.Digest if the App must stay on that build. It changes nothing on the
// server, and returns inventory.ErrRefused if the configured image can't use the data.
//
// awaitsBackup means that missing volumes will be restored from a backup later.
func Inherit(ctx context.Context, e *rollout.Engine, want *plan.Request, awaitsBackup bool) (app.Warnings, error) {
	if !mayStartOnData(*want) {
		return nil, nil
	}

	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, err
	}
	history, err := readDataHistory(ctx, e, want.App)
	if err != nil {
		return nil, err
	}
	if awaitsBackup && history.lacksVolumesOf(want.App) { // the backup will determine the build
		return nil, nil
	}
	want.LastRan, err = readLastBuilds(ctx, e, *want, history)
	if err != nil {
		return nil, err
	}

	last, decides := decidingBuild(*want)
	if !decides {
		return nil, nil
	}

	// The Inheritor compares the last build with the configured image. Of a plan, it needs only the App's class and its type's rules for versions.
	class, _ := plan.ClassOf(kind, want.App)
	inheritor := Inheritor{Last: last, FollowsTag: want.FollowTag, VersionArg: want.App.Version}
	inheritor.Plan = plan.Plan{Versions: kind.Type().Versions, Class: class}
	inheritor.SameName = inheritor.Last.Image != "" && want.HasImage(inheritor.Last.Image)
	inheritor.Read(ctx, e, kind, want.App.Image)

	choice := inheritor.Choose()
	if choice.Refusal != "" {
		return nil, fmt.Errorf("%w: %s. %s", inventory.ErrRefused, choice.Refusal, history.howToStartEmpty())
	}
	want.Expected.Digest = choice.Digest
	if choice.HoldReason == "" { // HoldReason says why the App stays on the last build, although its image tag points to another
		return nil, nil
	}
	return app.Warnings{inheritor.Warning(want.App.Image, choice.HoldReason)}, nil
}

// mayStartOnData reports whether a request creates a replica that could find existing data. want.Prior describes the App in Terraform's state, and
// Prior.New means that the App is not in the state.
func mayStartOnData(want plan.Request) bool {
	return want.Prior.New || (len(want.App.Volumes) > 0 && addsReplicas(want))
}

// decidingBuild returns the build that last ran on the data of a new App. The App's image must be compatible with that build. decides is false if there
// is no such build, or if something else determines the build.
func decidingBuild(want plan.Request) (last plan.Build, decides bool) {
	if !want.Prior.New || want.Expected.Digest != "" { // the existing replicas or a backup determine the build
		return last, false
	}
	for _, r := range want.ReplicaList() {
		if last = want.LastRan[r.Key]; last.Fingerprint != "" {
			return last, true
		}
	}
	return plan.Build{}, false
}

// addsReplicas reports whether a requested replica has no active instance yet.
func addsReplicas(want plan.Request) bool {
	return slices.ContainsFunc(want.ReplicaList(), func(r app.Replica) bool {
		seen := want.Prior.App.Replicas[r.Key]
		return seen == nil || seen.Active == nil
	})
}

// howToStartEmpty returns the advice for a user who wants to start without the existing data.
func (h dataHistory) howToStartEmpty() string {
	var steps []string
	if len(h.volumes) > 0 {
		steps = append(steps, "rename or delete its volumes")
	}
	if hasOutsideHistory := h.outside.Project != ""; hasOutsideHistory {
		steps = append(steps, "set its data outside volumes aside and run "+h.outside.HowToForget())
	}
	return "To start without that data, " + strings.Join(steps, ", and ")
}

// dataHistory holds the records of which builds have run on the data that an App will use.
type dataHistory struct {
	volumes []volume.Stored         // the App's existing volumes, whose tags hold their history
	outside retained.OutsideHistory // the history of data outside these volumes, such as in host folders or upstream Apps
}

// lacksVolumesOf reports whether the App is configured with volumes, but none of them exists yet.
func (h dataHistory) lacksVolumesOf(a renderer.App) bool {
	return len(a.Volumes) > 0 && len(h.volumes) == 0
}

// readDataHistory reads the history of the App's volumes and, if the App can write anywhere else, the history of that outside data.
func readDataHistory(ctx context.Context, e *rollout.Engine, a renderer.App) (history dataHistory, err error) {
	w := retained.Workload{Name: a.Name, Apps: []inventory.App{{Name: a.Name}}, Pools: []string{a.StoragePool}}
	for _, v := range a.Volumes {
		w.Pools = append(w.Pools, v.Pool)
	}

	if len(a.Volumes) > 0 {
		found, err := retained.On(e).ReadDataHistory(ctx, w)
		if err != nil {
			return history, err
		}
		history.volumes = found.Volumes
	}

	inProfile, err := ProfilesHoldData(ctx, e, a.Profiles)
	hasDataOutside := inProfile || WritesOutside(a) || len(a.Upstreams) > 0
	if err != nil || !hasDataOutside {
		return history, err
	}
	history.outside, err = retained.On(e).ReadOutsideHistory(ctx, w)
	return history, err
}

// readLastBuilds returns the build that last ran on the data of each replica, keyed by replica. A volume's history takes precedence over the history of outside
// data.
func readLastBuilds(ctx context.Context, e *rollout.Engine, want plan.Request, history dataHistory) (map[string]plan.Build, error) {
	const noService = "" // a history is keyed by service name, which a standalone App doesn't have

	a := want.App
	all := map[string]plan.Build{}
	for _, r := range want.ReplicaList() {
		if last, known := history.outside.OwnBuild(noService); known {
			all[r.Key] = last
		}
		for _, stored := range history.volumes {
			mounted := slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool { return stored.Identity().Is(a.Name, r.Key, v) })
			if last, known := plan.ParseHistory(stored.Config).OwnBuild(noService); known && mounted {
				all[r.Key] = last
			}
		}
	}
	if len(all) == 0 {
		return nil, nil
	}

	// An apply that was killed may have left an active instance without recording its build on the volumes, so include such instances.
	seen, err := e.Observe(ctx, a.Name, inventory.App{})
	for key, last := range all {
		if r := seen.Replicas[key]; r != nil && r.Active != nil && !r.Active.Unreachable() {
			// The instance doesn't tell the name of its image. History.With keeps the name from last if both builds have the same fingerprint.
			const unknownImageName = ""
			activeBuild := plan.BuildOf(r.Active, unknownImageName)
			all[key], _ = plan.History{Builds: []plan.Build{last}}.With(activeBuild).OwnBuild(noService)
		}
	}
	return all, err
}
