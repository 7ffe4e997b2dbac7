package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Strategy is how a rollout replaces or updates instances.
type Strategy string

// The strategies.
const (
	None       Strategy = "none"       // nothing on the server changes
	InPlace    Strategy = "in-place"   // without a new instance and without downtime
	BlueGreen  Strategy = "blue-green" // start the new instance beside the old one, and switch traffic when it is healthy
	Switchover Strategy = "switchover" // the database switches its primary over to a new instance
	Drain      Strategy = "drain"      // move work off the old instance before it stops
	Quorum     Strategy = "quorum"     // replace one voting member at a time
	Recreate   Strategy = "recreate"   // stop the old instance, then start the new one; causes downtime
	Refused    Strategy = "refused"    // not allowed

	MajorUpgrade Strategy = "major-upgrade" // stop all instances, and start a new one with an upgraded copy of the data; downtime
)

// ClassOf returns an App's class. If it is app.ExclusiveHolder because of volumes or devices that can't be shared, ClassOf lists them too.
func ClassOf(r renderer.Renderer, a renderer.App) (app.Class, []string) {
	class := r.Type().Class
	if c, ok := r.(renderer.Classer); ok {
		class = c.Class(a)
	}
	if exclusive := exclusiveOf(a); class.Atomic() && (len(exclusive) > 0 || a.StableName || a.SharesRestorePoints()) {
		return app.ExclusiveHolder, exclusive
	}
	return class, nil
}

// classOfChange is like ClassOf, but also counts the replicas that are being removed, because they still run during the rollout.
func classOfChange(r renderer.Renderer, want DesiredState, seen inventory.App) (app.Class, []string) {
	keys := seen.Keys()
	for _, replica := range want.ReplicaList() {
		keys = append(keys, replica.Key)
	}
	slices.Sort(keys)
	want.App.Replicas = len(slices.Compact(keys))
	return ClassOf(r, want.App)
}

// exclusiveOf lists the App's devices and volumes that two instances can't share.
func exclusiveOf(a renderer.App) []string {
	var all []string
	for _, s := range app.ExclusiveResources(a.Devices) {
		all = append(all, s.String())
	}
	for _, v := range a.Volumes {
		if !v.Shared || v.ShareSafe == "" {
			all = append(all, fmt.Sprintf("volume %s (at %s)", v.Name, v.Path))
		}
	}
	return all
}

// strategyOf returns the strategy for a version change. For Refused, it also returns the reason and what to do instead.
func strategyOf(class app.Class, policy *version.Policy, from, to string) (Strategy, string) {
	if v := version.CheckStep(policy, from, to); !v.Allowed {
		return Refused, v.Refusal()
	} else if v.Upgrade {
		return MajorUpgrade, ""
	}
	if change, why := version.Classify(policy, from, to); change == version.Unknown && class.Peers() {
		instead := "Set the version argument to the version in the new image"
		if _, err := version.ParseFor(policy, from); err != nil {
			instead = "First set the version argument to the running version and apply. Then change image and version together"
		}
		return Refused, fmt.Sprintf("this App type can only be updated between known versions, and %s. %s", why, instead)
	}
	return strategyOfClass(class)
}

// strategyOfClass is strategyOf without the rules for versions.
func strategyOfClass(class app.Class) (Strategy, string) {
	switch class {
	case app.Stateless, app.LeaseGuarded:
		return BlueGreen, ""
	case app.Asymmetric:
		return Switchover, ""
	case app.ScaleOut:
		return Drain, ""
	case app.QuorumMember:
		return Quorum, ""
	case app.ExclusiveHolder:
		return Recreate, ""
	}
	return Refused, fmt.Sprintf("class %d has no update strategy. This is a bug in the provider, please report it", class)
}

// strategyOfCreation returns the strategy for adding replicas. fresh reports whether the App is new.
func strategyOfCreation(class app.Class, fresh bool) Strategy {
	switch {
	case class == app.ExclusiveHolder:
		return Recreate
	case class == app.QuorumMember && !fresh:
		return Quorum
	}
	return BlueGreen
}

// impact lists the kinds of version change, the least disruptive first.
var impact = []version.Change{version.Same, version.Patch, version.Minor, version.Major, version.Downgrade, version.Unknown}

// from returns the version that an update starts from. The parameter "last" is the fallback if no instance has a version.
// If the instances run different versions:
//   - For Apps that replicate data, it prefers a version that can't be downgraded to p.To, so that the plan is refused. Otherwise it
//     picks the oldest version, which determines the data format.
//   - For other Apps, it picks the version that makes the update most disruptive.
func (p *Plan) from(last string) string {
	if p.Class.Peers() {
		for _, t := range p.Tasks {
			if t.Action == Replace && t.Current != nil && !version.CanRollBack(p.Versions, t.Current.Tags.Version, p.To) {
				return t.Current.Tags.Version
			}
		}
		return p.oldest(last)
	}
	var known []string
	for _, t := range p.Tasks {
		if t.Action == Replace && t.Current != nil && t.Current.Tags.Version != "" {
			known = append(known, t.Current.Tags.Version)
		}
	}
	if len(known) == 0 {
		return last
	}
	slices.Sort(known)
	return slices.MaxFunc(known, func(a, b string) int { return p.impact(a) - p.impact(b) })
}

func (p *Plan) impact(from string) int {
	change, _ := version.Classify(p.Versions, from, p.To)
	return slices.Index(impact, change)
}

// oldest returns the oldest version that any replica runs, even a replica that isn't being replaced. The parameter "last" is the
// fallback for instances without a version. An unparsable version counts as the oldest.
func (p *Plan) oldest(last string) string {
	oldest := ""
	for _, t := range p.Tasks {
		if t.Current == nil || t.Action == Skip || t.Action == Remove {
			continue
		}
		text := cmp.Or(t.Current.Tags.Version, last)
		v, err := version.ParseFor(p.Versions, text)
		if err != nil {
			return text
		}
		if o, err := version.ParseFor(p.Versions, oldest); err != nil || v.Compare(o) < 0 {
			oldest = text
		}
	}
	return cmp.Or(oldest, last)
}
