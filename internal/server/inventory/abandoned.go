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

// Abandoned is the copy of a stack on a node that was offline when an apply started the stack elsewhere. No reader of instances or volumes
// sees it, also after the node has returned: so no agent backs it up, and no apply takes it for the stack.
// Its JSON names are part of app.Format.
type Abandoned struct {
	Project   string   `json:"project"`
	Stack     string   `json:"stack"`
	Node      string   `json:"node"`
	Instances []string `json:"instances"`
	Volumes   []string `json:"volumes"`
	// Idles is set if the launchers of all instances heed the fence. Incus may then start them, which `incus cluster restore` insists on.
	Idles bool      `json:"idles,omitempty"`
	Since time.Time `json:"since,omitzero"`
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

// Fence returns the profile that has this record, and keeps the instances from starting.
func (a Abandoned) Fence() incus.Profile {
	fence := OpenFence(a.Project, a.Stack, a.Node)
	text, _ := json.Marshal(a) // can't fail for strings
	fence.Config = Patched(fence.Config, map[string]string{app.KeyAbandoned: string(text), BootKey: NoBoot, a.FenceKey(): "true"})
	return fence
}

// FenceKey returns the key of the fence that keeps the programs from running if their instances are started.
func (a Abandoned) FenceKey() string {
	if a.Idles {
		return "environment." + launcher.FenceVariable
	}
	return NoStartKey
}

// StillServes reports whether an instance of the copy runs its program, because its node was only cut off.
func (a Abandoned) StillServes(raw incus.Instance) bool {
	idles := a.Idles && raw.LastUsedAt.After(a.Since)
	return raw.Running() && slices.Contains(a.Instances, raw.Name) && !idles
}

// OpenFence returns the profile as it is while the stack may run on the node.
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

// withoutAbandoned sorts the instances. It sends a request only if a node is offline.
func withoutAbandoned(ctx context.Context, server Profiles, instances []incus.Instance) (p Project, err error) {
	var copies []Abandoned
	if slices.ContainsFunc(instances, func(raw incus.Instance) bool { return raw.Unreachable() && raw.Location != "none" }) {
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
