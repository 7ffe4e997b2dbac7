package inventory

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file handles stacks that were moved off an offline node. The instances and volumes that stay behind on that node are an abandoned copy of the
// stack. They can't be changed while the node is offline, but a profile can. Each instance of a stack therefore has a profile for its node, the
// fence, which is used to record the copy and to keep it from running when the node returns. A fence is "open" while the stack may run on
// the node, and "closed" once the copy is abandoned.

// Abandoned records the copy of a stack on a node that was offline when an apply started the stack elsewhere. Its instances and volumes are left out
// of all listings, even after the node has returned, so that no agent backs them up and no apply mistakes them for the stack. Its JSON names are part
// of app.Format.
type Abandoned struct {
	Project   string   `json:"project"`
	Stack     string   `json:"stack"`
	Node      string   `json:"node"`
	Instances []string `json:"instances"`
	Volumes   []string `json:"volumes"`
	// Idles is set if the launcher (the provider's wrapper around a container's program) in every instance obeys the fence by idling instead of running
	// the program. The fence can then let Incus start the instances, which `incus cluster restore` requires.
	Idles bool      `json:"idles,omitempty"`
	Since time.Time `json:"since,omitzero"` // when the copy was abandoned
}

// Profiles lists the profiles of a project.
type Profiles interface {
	// Project returns the client's Incus project, or "" for the default project.
	Project() string
	GetProfiles(ctx context.Context) ([]incus.Profile, error)
}

// ReadAbandoned returns the abandoned copies of all stacks.
func ReadAbandoned(ctx context.Context, server Profiles) (all []Abandoned, err error) {
	profiles, err := server.GetProfiles(ctx)
	if err != nil {
		return nil, fmt.Errorf("could not list the profiles: %w", err)
	}
	for _, profile := range profiles {
		var a Abandoned
		if json.Unmarshal([]byte(profile.Config[app.KeyAbandoned]), &a) == nil && a.Project == cmp.Or(server.Project(), "default") {
			all = append(all, a)
		}
	}
	return all, nil
}

// Fence returns the closed fence: the profile that stores this record and keeps the copy from running.
func (a Abandoned) Fence() incus.Profile {
	fence := OpenFence(a.Project, a.Stack, a.Node)
	text, _ := json.Marshal(a) // can't fail for strings
	fence.Config = Patched(fence.Config, map[string]string{app.KeyAbandoned: string(text), BootKey: NoBoot, a.FenceKey(): "true"})
	return fence
}

// FenceKey returns the config key with which the fence keeps the programs from running if someone starts their instances: either a variable that makes
// the launcher idle, or the key that makes Incus refuse the start.
func (a Abandoned) FenceKey() string {
	if a.Idles {
		return "environment." + launcher.FenceVariable
	}
	return NoStartKey
}

// StillServes reports whether an instance of the copy is still running its program, which happens if its node was only disconnected.
func (a Abandoned) StillServes(raw incus.Instance) bool {
	idles := a.Idles && raw.LastUsedAt.After(a.Since) // the launcher sees the fence only if it started after the fence was closed
	return raw.Running() && slices.Contains(a.Instances, raw.Name) && !idles
}

// OpenFence returns the fence in its normal state, in which the stack may run on the node.
func OpenFence(project, stack, node string) incus.Profile {
	return incus.Profile{
		Name: app.FenceName(project, stack, node), Description: fmt.Sprintf("homelabops: can keep stack %s from starting on node %s", stack, node),
		Config: map[string]string{app.KeyFence: project + "/" + stack},
	}
}

// HasVolume reports whether a volume belongs to the copy.
func (a Abandoned) HasVolume(name, node string) bool {
	return a.Node == node && slices.Contains(a.Volumes, name)
}

// splitAbandoned separates the abandoned instances from the others. The expanded config of a reachable instance shows whether its fence is closed.
// An instance on an offline node shows no config, so the profiles are read only if there is such an instance.
func splitAbandoned(ctx context.Context, server Profiles, instances []incus.Instance) (p Project, err error) {
	var copies []Abandoned
	if slices.ContainsFunc(instances, func(raw incus.Instance) bool { return raw.Unreachable() && raw.Location != "none" }) { // "none": no cluster
		copies, err = ReadAbandoned(ctx, server)
	}

	isAbandoned := func(raw incus.Instance) bool {
		listed := slices.ContainsFunc(copies, func(a Abandoned) bool { return a.Node == raw.Location && slices.Contains(a.Instances, raw.Name) })
		return listed || raw.ExpandedConfig[app.KeyAbandoned] != ""
	}

	p.Instances = instances
	p.Abandoned = p.Where(isAbandoned)
	if len(p.Abandoned) > 0 {
		p.Instances = p.Where(func(raw incus.Instance) bool { return !isAbandoned(raw) })
	}
	return p, err
}
