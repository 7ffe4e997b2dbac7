package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file resolves the NAME [SERVICE] arguments of a command to instances. The commands don't read Terraform's state, so it relies on the tags that
// the provider stores on each instance. Each service of a stack is stored as an App of its own.

// replica is one replica of an App, represented by its active instance or, if there is none, by the candidate (the new instance of an update).
type replica struct {
	*inventory.Instance
	app inventory.App
}

// workloadName returns the name of the Terraform resource (stack, App or instance) that the replica belongs to.
func (r replica) workloadName() string { return cmp.Or(app.StackOf(r.Config), r.Tags.App) }

// service returns the replica's Compose service, or "" if it is not part of a stack.
func (r replica) service() string { return r.Config[app.KeyService] }

// ordinalOrNode returns the ordinal or node name that identifies the replica within its App.
func (r replica) ordinalOrNode() string { return r.Tags.Replica }

type replicas []replica

func (all replicas) where(matches func(replica) bool) replicas {
	return slices.DeleteFunc(slices.Clone(all), func(r replica) bool { return !matches(r) })
}

// distinctValues returns the distinct non-empty values of a property, in order of first appearance.
func (all replicas) distinctValues(of func(replica) string) (names []string) {
	for _, r := range all {
		if name := of(r); name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// listForMessage returns the distinct values of a property as text for an error message.
func (all replicas) listForMessage(of func(replica) string) string {
	return cmp.Or(strings.Join(all.distinctValues(of), ", "), "none")
}

func (all replicas) appNames() []string {
	return all.distinctValues(func(r replica) string { return r.Tags.App })
}

// listReplicas returns all replicas in the project, sorted by App. It also returns the names of the instances on offline nodes, whose owners are
// unknown because Incus doesn't report their tags.
func (s server) listReplicas(ctx context.Context) (all replicas, offline []string, err error) {
	project, err := inventory.ReadProject(ctx, s.Client, inventory.NoStates)
	if err != nil {
		return nil, nil, err
	}
	apps := map[string]bool{}
	for _, raw := range project.Instances {
		// The provider's temporary instances are no replicas, and neither are links, the containers that connect a network between nodes.
		isInternal := temporary.IsInstance(raw.Name) || raw.Config[app.KeyLinkOf] != ""
		if name := raw.Config[app.KeyApp]; name != "" && !isInternal {
			apps[name] = true
		}
		if raw.Unreachable() {
			offline = append(offline, raw.Name)
		}
	}

	// With Known set, the reader uses the instances that were just listed. NoStates skips runtime state such as IP addresses.
	reader := inventory.Reader{Incus: s.Client, Clock: s.Engine.Clock, States: inventory.NoStates, Known: project}
	for _, name := range slices.Sorted(maps.Keys(apps)) {
		a, err := reader.List(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		for _, key := range a.Keys() {
			if i := cmp.Or(a.Replicas[key].Active, a.Replicas[key].Candidate); i != nil {
				all = append(all, replica{i, a})
			}
		}
	}
	return all, offline, nil
}

// findReplicas returns the replicas that the arguments NAME [SERVICE...] select, or all replicas if there are no arguments.
func (s server) findReplicas(ctx context.Context, words ...string) (replicas, error) {
	all, offline, err := s.listReplicas(ctx)
	if err != nil || len(words) == 0 {
		return all, err
	}

	found, err := all.named(s.Project, words[0], words[1:])
	if err != nil && len(offline) > 0 {
		err = fmt.Errorf("%w. On offline nodes: %s", err, strings.Join(offline, ", "))
	}
	return found, err
}

// unknownNameError means that no instance belongs to a workload of the given name.
type unknownNameError string

func (e unknownNameError) Error() string { return string(e) }

// named returns the replicas of the workload called name, restricted to the given services, if any. name may also be the Incus name of a single instance.
func (all replicas) named(project, name string, services []string) (replicas, error) {
	found := all.where(func(r replica) bool { return r.workloadName() == name })
	if len(found) == 0 {
		found = all.where(func(r replica) bool { return r.Name == name })
	}
	if len(found) == 0 {
		return nil, unknownNameError(fmt.Sprintf("project %s has no stack, App or instance %q. It has: %s",
			project, name, all.listForMessage(replica.workloadName)))
	}

	for _, service := range services {
		if !slices.Contains(found.distinctValues(replica.service), service) {
			return nil, fmt.Errorf("%s has no service %q. It has: %s", name, service, found.listForMessage(replica.service))
		}
	}
	return found.where(func(r replica) bool { return len(services) == 0 || slices.Contains(services, r.service()) }), nil
}

// findReplica returns one replica of the App or service that words select; see choose.
func (s server) findReplica(ctx context.Context, words []string, index string) (replica, error) {
	found, err := s.findReplicas(ctx, words...)
	if err != nil {
		return replica{}, err
	}
	return found.choose(words, index)
}

// choose returns one of the replicas that words have selected: the one whose ordinalOrNode is index or, if index is empty, the first that is running. If
// none is running, it returns the first.
func (all replicas) choose(words []string, index string) (replica, error) {
	if len(all.appNames()) != 1 {
		return replica{}, fmt.Errorf("name a service of %s. It has: %s", words[0], all.listForMessage(replica.service))
	}
	if index == "" {
		return all[max(slices.IndexFunc(all, replica.Running), 0)], nil
	}

	at := slices.IndexFunc(all, func(r replica) bool { return r.ordinalOrNode() == index })
	if at < 0 {
		return replica{}, fmt.Errorf("%s has no replica %q. It has: %s", strings.Join(words, "/"), index, all.listForMessage(replica.ordinalOrNode))
	}
	return all[at], nil
}

const indexUsage = "number or node of the replica (default: the first that runs)"

// completeNames returns a shell completion function for up to maxArgs arguments. It offers workload names for the first argument, and that workload's
// services for the others.
func (s *serverOptions) completeNames(maxArgs int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, words []string, _ string) (choices []string, _ cobra.ShellCompDirective) {
		property := replica.service
		if len(words) == 0 {
			property = replica.workloadName
		}
		offer := s.withServer(func(ctx context.Context, on server, name []string) error {
			found, err := on.findReplicas(ctx, name...)
			choices = found.distinctValues(property)
			return err
		})

		if len(words) < maxArgs && offer(cmd, words[:min(len(words), 1)]) != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		return choices, cobra.ShellCompDirectiveNoFileComp
	}
}
