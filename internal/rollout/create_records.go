package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/jobs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// recordsFor returns the files that the provider keeps in the new instance of a service: the list of its secrets, and the state of a job. It adds
// their tags to config, the instance's configuration.
func (c *creation) recordsFor(ctx context.Context, config map[string]string) (files []renderer.File, err error) {
	rep := c.rep
	if !c.want.App.IsService() {
		return nil, nil
	}

	spec := rep.want.Spec
	texts := slices.Concat(slices.Collect(maps.Values(spec.Hidden)), spec.Container.Command, spec.Container.Args)
	for key, value := range config {
		if strings.HasPrefix(key, "environment.") {
			texts = append(texts, value)
		}
	}
	for _, f := range spec.AllFiles() {
		texts = append(texts, f.Content)
	}
	config[app.KeySecrets], files = instance.ListSecrets(ctx, texts)
	if spec.Container.Options.Job == nil {
		return files, nil
	}

	config[launcher.PauseKey] = launcher.Pause{Since: c.Clock.Now()}.Text() // package operation resumes the job after the commit
	if rep.Current == nil || rep.Current.Unreachable() {
		return files, nil
	}
	state, err := jobs.StateFile(ctx, c.instances, rep.Current, *spec.Container.Options.Job)
	if err != nil {
		return nil, fmt.Errorf("could not read the runs of %s: %w", rep.Current.Name, err)
	}
	return append(files, state), nil
}

// rejectedTag returns the value of app.KeyRejected for a replica's new instance: the digest of the build that the user has left by going back to a
// restore point, or "" if there is none. follow_tag doesn't update to that build again. Terraform's state records the digest too, but the tag lets the provider
// recover it after an import or a restore.
func (c *creation) rejectedTag() string {
	last := c.want.LastRan[c.rep.Replica.Key] // the build that last ran on the replica's data
	if old := c.rep.Current; old != nil {
		last = plan.BuildOf(old, "") // the image's name is not needed here
	}

	switch {
	case last.Is(c.image.Fingerprint, c.image.Digest):
		return last.RejectedDigest // the build stays the same, so an earlier rejection still applies
	case c.returnsTo() != "" && c.want.FollowTag: // otherwise follow_tag could return to the build that the user is leaving
		return last.Digest
	}
	return ""
}

// rebuildsTag returns the value of app.KeyRebuilds for the new instance of a replica.
func (c *creation) rebuildsTag() string {
	rep := c.rep
	switch {
	case c.members.Resumes(rep.Replica.Key):
		return rep.next.Name
	case rep.member.hasOwnWrites || (rep.Fault != nil && rep.Fault.KeepsVolumes):
		return rep.Current.Name
	}
	return ""
}

// avoidsTag returns the value of app.KeyAvoidedNodes for a replica's new instance. The tag explains why replicas may share a node: it lists the drained
// nodes, and includes app.AnyNode if the instance shares its node only because no better node was available.
func (c *creation) avoidsTag() string {
	if c.site.Mode != fleet.Cluster {
		return ""
	}

	replicasPerNode := map[string]int{}
	for _, node := range c.site.AllowedNodes(c.want.Group) {
		if node.Online() && !slices.Contains(c.want.Drained, node.Name) {
			replicasPerNode[node.Name] = 0
		}
	}
	for _, other := range c.replicas {
		if other.Action != plan.Remove && other.Action != plan.Skip {
			replicasPerNode[other.node]++
		}
	}

	avoids := slices.Clone(c.want.Drained)
	// A move helps only if another node has at least two replicas fewer.
	hasNoBetterNode := replicasPerNode[c.rep.node] <= slices.Min(slices.Collect(maps.Values(replicasPerNode)))+1
	isPinned := c.rep.Replica.Node != ""
	if replicasPerNode[c.rep.node] > 1 && hasNoBetterNode && !isPinned {
		avoids = append(avoids, app.AnyNode)
	}
	return strings.Join(avoids, ",")
}
