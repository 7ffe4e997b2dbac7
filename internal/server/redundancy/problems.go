// Package redundancy checks a deployed App between applies: whether it has all its replicas, and whether its cluster (such as PostgreSQL, etcd or
// Galera) would survive the next failure. The plan, `homelabops status` and the monitor all use this package, so that they agree.
//
// A Checker queries the instances and returns Findings. Evaluate turns those into a list of problems, without any I/O.
//
// A "cluster" and its "members" are the App and its replicas. The machines of the Incus cluster are called nodes.
package redundancy

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/controlport"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Kind classifies a Problem. The monitor stores these values.
type Kind string

// The kinds of problems.
const (
	Outage   Kind = "outage"   // the cluster as a whole fails its health check
	Failing  Kind = "member"   // a member doesn't work
	Behind   Kind = "behind"   // a member is catching up, which is a problem only if it lasts
	AtRisk   Kind = "risk"     // the cluster works, but the App's type reports a danger to it
	Missing  Kind = "missing"  // a replica has no instance
	Outdated Kind = "outdated" // a replica has missed an update
	Crowded  Kind = "crowded"  // more than half of the members are on one node
)

// Problem is one way in which an App has lost its redundancy.
type Problem struct {
	Kind     Kind
	Subject  string // a stable key that identifies the problem across checks
	Instance string // empty if the problem is not about a single instance
	// Text and Advice are sentences without the final period. They never contain program output, so the monitor can safely send them in
	// notifications.
	Text, Advice string
	Cause        error // the error of the failed check; may be nil
}

// Brief returns the problem without its cause.
func (p Problem) Brief() string {
	if p.Advice == "" {
		return p.Text
	}
	return p.Text + ". " + p.Advice
}

// maxCauseLength is the length to which a cause is truncated, in characters.
const maxCauseLength = 400

// String returns the problem with its cause, in one line.
func (p Problem) String() string {
	if p.Cause != nil {
		cause := strings.Join(strings.Fields(strings.ReplaceAll(mask.Plain(p.Cause.Error()), "\n", "; ")), " ")
		p.Text += fmt.Sprintf(": %.*s", maxCauseLength, strings.TrimSuffix(cause, "."))
	}
	return p.Brief()
}

// Evaluate returns the problems of an App. a.Nodes must be set. found is the zero value if the App's instances do not form a cluster. An App that is
// stopped on purpose, or is still being created, has no problems.
func Evaluate(a inventory.App, found Findings) []Problem {
	if a.Halted() || a.Unfinished() {
		return nil
	}

	layout := a.Layout()
	return slices.Concat(missingReplicas(a, layout), outdatedReplicas(a, layout), outdatedFilters(a), crowdedNode(a, layout), clusterProblems(a, found))
}

const runApply = "Run `terraform apply`"

// missingReplicas reports the replicas that have no instance. layout lists the replicas that the last apply wanted, and is stored on each instance.
func missingReplicas(a inventory.App, layout app.Layout) (problems []Problem) {
	nodes := slices.Collect(maps.Keys(a.Nodes))
	for _, name := range a.Hidden { // the instances on offline nodes, of which the server shows only the names
		if known, _ := a.Find(name); known == "" && app.MayBeInstance(a.Name, name, nodes) {
			return nil // the missing instances may be on an offline node
		}
	}

	for _, key := range layout.Replicas {
		if a.Replicas[key] != nil {
			continue
		}
		text := fmt.Sprintf("replica %s of %s has no instance", key, a.Name)
		problems = append(problems, Problem{Kind: Missing, Subject: fmt.Sprintf("instance for %s of %s", key, a.Name), Text: text, Advice: runApply})
	}
	return problems
}

// outdatedReplicas reports the replicas that have missed an update of their own App or of an upstream (an App that they depend on).
func outdatedReplicas(a inventory.App, layout app.Layout) (problems []Problem) {
	for _, key := range a.Keys() {
		r := a.Replicas[key]
		if r.Active == nil || r.Offline != "" { // it has no instance in service, or its node is still offline
			continue
		}

		i := r.Active
		p := Problem{Kind: Outdated, Subject: "update of " + i.Name, Instance: i.Name, Advice: runApply}
		wasRemoved := layout.Revision > 0 && !slices.Contains(layout.Replicas, key) // revision 0: no apply has stored a layout
		switch upstream := replacedUpstream(a.Project, i); {
		case wasRemoved, slices.Contains(layout.Outdated, key):
			p.Text = i.Name + " has missed an update while its node was offline"
			if i.Tags.Version != "" {
				p.Text += ", and runs version " + mask.Plain(i.Tags.Version)
			}
		case upstream != "":
			p.Text = fmt.Sprintf("%s has missed an update of %s, and still has its old addresses", i.Name, upstream)
		default:
			continue
		}
		problems = append(problems, p)
	}
	return problems
}

// replacedUpstream returns the name of an upstream App if the instance still refers to an instance of that App which has since been replaced.
// Otherwise it returns "".
func replacedUpstream(project inventory.Project, i *inventory.Instance) string {
	upstreams, _ := inventory.UpstreamsOf(i.Config) // if the tag is invalid, the plan reports that
	for _, name := range slices.Sorted(maps.Keys(upstreams)) {
		u := upstreams[name]
		for _, used := range u.Replicas {
			exists := slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool { return raw.Name == used.Instance })
			hasSuccessor := slices.ContainsFunc(project.OfApp(u.App), func(raw incus.Instance) bool { return raw.Config[app.KeyReplica] == used.Replica })
			if !exists && hasSuccessor {
				return u.App
			}
		}
	}
	return ""
}

// outdatedFilters reports the members whose control ports don't admit everyone who needs them.
func outdatedFilters(a inventory.App) (problems []Problem) {
	if a.WasInterrupted() { // an apply is under way, or is reported elsewhere
		return nil
	}
	shutOut := controlport.ShutOut(a.Project, a.Name)
	for _, name := range slices.Sorted(maps.Keys(shutOut)) {
		text := fmt.Sprintf("the control ports of %s don't admit %s", name, strings.Join(shutOut[name], ", "))
		problems = append(problems, Problem{Kind: Outdated, Subject: "ports of " + name, Instance: name, Text: text, Advice: runApply})
	}
	return problems
}

// crowdedNode reports a cluster that has more than half of its members on one node. It skips Apps that can only run on one node, and Apps whose
// replicas the user has pinned to nodes.
func crowdedNode(a inventory.App, layout app.Layout) []Problem {
	counts := map[string]int{} // the number of members on each node that the App may use; layout.Group is a group of nodes, or empty for all
	for node := range a.Nodes {
		if layout.Group == "" || slices.Contains(a.Groups[node], layout.Group) {
			counts[node] = 0
		}
	}
	if !layout.IsCluster || layout.Pinned || len(counts) < 2 {
		return nil
	}

	for _, r := range a.Replicas {
		if r.Active != nil {
			counts[r.Active.Node]++
		}
	}
	replicas := replicasOf(a)
	node := inventory.CrowdedNode(counts, replicas)
	if node == "" {
		return nil
	}

	advice := "When no node is drained, `terraform apply` spreads them, unless a folder or device of the node ties them to it"
	if len(counts) < 3 {
		advice = "Add a node, and run `terraform apply`"
	}
	text := fmt.Sprintf("%s can't tolerate the loss of node %s, which has %d of its %d members", a.Name, node, counts[node], replicas)
	return []Problem{{Kind: Crowded, Subject: "placement of " + a.Name, Text: text, Advice: advice}}
}

// clusterProblems converts the findings of a Checker into problems.
func clusterProblems(a inventory.App, found Findings) (problems []Problem) {
	if found.Outage != nil {
		text := fmt.Sprintf("the cluster %s is not healthy", a.Name)
		advice := "See " + app.ManualURL + "guides/operate-site.md#if-a-cluster-is-down"
		if found.WayOut != "" {
			advice = found.WayOut + ". " + advice
		}
		return []Problem{{Kind: Outage, Subject: "cluster " + a.Name, Text: text, Advice: advice, Cause: found.Outage}}
	}

	for _, name := range slices.Sorted(maps.Keys(found.Members)) {
		m := found.Members[name]
		p := Problem{Kind: Failing, Subject: "member " + name, Instance: name, Text: name + " does not replicate", Cause: m.Cause}
		switch {
		case m.Condition == renderer.Healthy, m.IsStarting:
			continue
		case m.Condition == renderer.CatchingUp:
			p.Kind = Behind
			p.Text = name + " is still catching up"
		case m.Condition == renderer.Broken:
			p.Advice = "If this lasts, `terraform apply` rebuilds it"
		default:
			p.Advice = "Check its log, and the network between the nodes. Then see " + app.ManualURL + "guides/operate-site.md#if-the-apply-doesnt-rebuild-it"
		}
		problems = append(problems, p)
	}

	for _, key := range slices.Sorted(maps.Keys(found.Risks)) {
		problems = append(problems, Problem{Kind: AtRisk, Subject: key + " of " + a.Name, Text: found.Risks[key]})
	}
	return problems
}
