package follow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Inherit completes the request of an App or an instance whose new replicas start on existing data. It changes nothing on the server.
// The error is inventory.ErrRefused if the image can't use that data. awaitsBackup is set if missing volumes are yet to be restored.
func Inherit(ctx context.Context, e *rollout.Engine, want *plan.Request, awaitsBackup bool) (app.Warnings, error) {
	if !mayStartOnData(*want) {
		return nil, nil
	}
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil, err
	}
	before, err := readPast(ctx, e, want.App)
	if err != nil {
		return nil, err
	}
	if awaitsBackup && before.lacksVolumesOf(want.App) { // the backup decides on the build
		return nil, nil
	}
	want.LastRan, err = lastRan(ctx, e, *want, before)
	if err != nil {
		return nil, err
	}

	last, decides := decidingBuild(*want)
	if !decides {
		return nil, nil
	}

	class, _ := plan.ClassOf(kind, want.App)
	h := Inheritor{Last: last, Follows: want.FollowTag, Written: want.App.Version}
	h.Plan = plan.Plan{Versions: kind.Type().Versions, Class: class}
	h.SameName = h.Last.Image != "" && want.HasImage(h.Last.Image)
	h.Read(ctx, e, kind, want.App.Image)

	choice := h.Choose()
	if choice.Refusal != "" {
		return nil, fmt.Errorf("%w: %s. %s", inventory.ErrRefused, choice.Refusal, before.howToStartAnew())
	}
	want.Expected.Digest = choice.Digest
	if choice.Held == "" {
		return nil, nil
	}
	return app.Warnings{h.Warning(want.App.Image, choice.Held)}, nil
}

// mayStartOnData reports whether a request creates a replica that could find data.
func mayStartOnData(want plan.Request) bool {
	return want.Prior.New || (len(want.App.Volumes) > 0 && addsReplicas(want))
}

// decidingBuild returns the build with whose data the image of a new App has to be compatible.
func decidingBuild(want plan.Request) (last plan.Build, decides bool) {
	if !want.Prior.New || want.Expected.Digest != "" { // the other replicas decide on the build, or a backup does
		return last, false
	}
	for _, r := range want.ReplicaList() {
		if last = want.LastRan[r.Key]; last.Fingerprint != "" {
			return last, true
		}
	}
	return plan.Build{}, false
}

func addsReplicas(want plan.Request) bool {
	return slices.ContainsFunc(want.ReplicaList(), func(r app.Replica) bool {
		seen := want.Prior.App.Replicas[r.Key]
		return seen == nil || seen.Active == nil
	})
}

func (p past) howToStartAnew() string {
	var steps []string
	if len(p.volumes) > 0 {
		steps = append(steps, "rename or delete its volumes")
	}
	if p.outside.Project != "" {
		steps = append(steps, "set its data outside volumes aside and run "+p.outside.HowToForget())
	}
	return "To start without that data, " + strings.Join(steps, ", and ")
}

// past lists the builds that have run on the data that an App gets.
type past struct {
	volumes []volume.Stored
	outside rollout.OutsideHistory
}

func (p past) lacksVolumesOf(a renderer.App) bool { return len(a.Volumes) > 0 && len(p.volumes) == 0 }

func readPast(ctx context.Context, e *rollout.Engine, a renderer.App) (p past, err error) {
	w := rollout.Workload{Name: a.Name, Apps: []inventory.App{{Name: a.Name}}, Pools: []string{a.StoragePool}}
	for _, v := range a.Volumes {
		w.Pools = append(w.Pools, v.Pool)
	}

	if len(a.Volumes) > 0 {
		found, err := e.ReadDataHistory(ctx, w)
		if err != nil {
			return p, err
		}
		p.volumes = found.Volumes
	}

	inProfile, err := ProfilesHoldData(ctx, e, a.Profiles)
	hasDataOutside := inProfile || WritesOutside(a) || len(a.Upstreams) > 0
	if err != nil || !hasDataOutside {
		return p, err
	}
	p.outside, err = e.ReadOutsideHistory(ctx, w)
	return p, err
}

// lastRan returns the build that has last run on the data of each replica.
func lastRan(ctx context.Context, e *rollout.Engine, want plan.Request, p past) (map[string]plan.Build, error) {
	a := want.App
	all := map[string]plan.Build{}
	for _, r := range want.ReplicaList() {
		if last, known := p.outside.OwnBuild(""); known {
			all[r.Key] = last
		}
		for _, have := range p.volumes {
			mounted := slices.ContainsFunc(a.Volumes, func(v renderer.Volume) bool { return have.Identity().Is(a.Name, r.Key, v) })
			if last, known := plan.ParseHistory(have.Config).OwnBuild(""); known && mounted {
				all[r.Key] = last
			}
		}
	}
	if len(all) == 0 {
		return nil, nil
	}

	// An apply that was killed has not told the volumes.
	seen, err := e.Observe(ctx, a.Name, inventory.App{})
	for key, last := range all {
		if r := seen.Replicas[key]; r != nil && r.Active != nil && !r.Active.Unreachable() {
			all[key], _ = plan.History{Builds: []plan.Build{last}}.With(plan.BuildOf(r.Active, "")).OwnBuild("")
		}
	}
	return all, err
}
