// Package portfilter brings the filters of an App's control ports up to date, without a restart. Package controlport decides what they admit.
package portfilter

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/controlport"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/project"
)

// programPath is the member's copy of the launcher. It is separate from launcher.Path, which system images lack and which may be from an earlier release.
const programPath = "/" + launcher.PortFilter

// Incus is the part of the client that this package needs.
type Incus interface {
	inventory.Lister
	inventory.StateReader
	Project() string
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	GetProject(ctx context.Context, name string) (*incus.Project, error)
}

// Updater reads and writes the filters of one App. Writers must hold a lock for the App's filters, because its clients write them too.
type Updater struct {
	Incus     Incus
	Instances *instance.Client
	App       string
	// Client is an App that is about to get the upstreams in Uses, and is admitted already. Both are optional.
	Client string
	Uses   map[string]string
	// Tolerates reports whether Update may fail for a member, provided that it succeeds for another. A sick member must not keep its successor out. It is
	// optional.
	Tolerates func(member string) bool
}

// Choice returns the ports that a member should close, given those that it closes now.
type Choice func(present []renderer.ControlPort) []renderer.ControlPort

// Unchanged is the Choice of a client, which doesn't know the App's configuration.
func Unchanged(present []renderer.ControlPort) []renderer.ControlPort { return present }

// Exactly is the Choice of the App itself.
func Exactly(ports []renderer.ControlPort) Choice {
	return func([]renderer.ControlPort) []renderer.ControlPort { return ports }
}

// AtLeast is the Choice of the App while it has members with its former ports.
func AtLeast(ports []renderer.ControlPort) Choice {
	return func(present []renderer.ControlPort) []renderer.ControlPort {
		isWanted := func(c renderer.ControlPort) bool {
			return slices.ContainsFunc(ports, func(wanted renderer.ControlPort) bool { return wanted.Port == c.Port })
		}
		return slices.Concat(ports, slices.DeleteFunc(slices.Clone(present), isWanted))
	}
}

// Change is a member whose filter is out of date, and the filter that it needs.
type Change struct {
	Member incus.Instance
	Filter controlport.Filter

	withHook bool
}

// ErrNodeOffline means that a deployed cluster can't get its first filter yet. Incus doesn't show whether an instance on an offline node is a member or a
// client, so the filter would shut such an instance out after its return.
var ErrNodeOffline = errors.New("its control ports can't be closed while a node is offline, because the addresses of the instances there are unknown")

// Outdated returns the changes that the App's members need. all is the list of the project's instances.
func (u Updater) Outdated(ctx context.Context, all inventory.Project, ports Choice) (changes []Change, err error) {
	isFiltered := func(raw incus.Instance) bool {
		return raw.Config[app.KeyControlPorts] != "" || len(ports(controlport.FilterOf(raw.Config).Ports)) > 0
	}
	if !slices.ContainsFunc(all.OfApp(u.App), isFiltered) {
		return nil, nil
	}
	all, err = all.WithStates(ctx, u.Incus, func(raw incus.Instance) bool {
		return controlport.Concerns(raw, u.App) && len(inventory.AddressesOf(raw)) == 0
	})
	if err != nil {
		return nil, err
	}

	isDeployed := slices.ContainsFunc(all.OfApp(u.App), func(raw incus.Instance) bool { return raw.Config[app.KeyPhase] == string(app.Active) })
	hasFilter := slices.ContainsFunc(all.OfApp(u.App), func(raw incus.Instance) bool { return raw.Config[app.KeyControlPorts] != "" })
	if isDeployed && !hasFilter && slices.ContainsFunc(all.Instances, func(raw incus.Instance) bool { return raw.Unreachable() }) {
		return nil, ErrNodeOffline
	}

	own, err := u.Incus.GetProject(ctx, u.Incus.Project())
	if err != nil {
		return nil, err
	}
	withHook := AllowsHook(project.Rules{Config: own.Config})

	wanted := controlport.Admitting(all, u.App)
	for _, raw := range all.OfApp(u.App) {
		wanted.Ports = ports(controlport.FilterOf(raw.Config).Ports)
		wanted.Server, err = u.gatewayOf(ctx, raw)
		if err != nil {
			return nil, err
		}
		// A candidate that has not started yet gets its filter before it joins.
		isWaiting := !raw.Running() && raw.Config[app.KeyPhase] == string(app.Candidate)
		_, hook := renderer.CutPortFilter(raw.Config[renderer.RawLXCKey])
		lacksHook := withHook && hook == "" && len(wanted.Ports) > 0
		if (raw.Config[app.KeyControlPorts] != wanted.Text() || lacksHook) && !isWaiting && !raw.Unreachable() {
			changes = append(changes, Change{raw, wanted, withHook})
		}
	}
	return changes, nil
}

// AllowsHook reports whether a project allows the hook that closes the ports again when a member starts.
func AllowsHook(rules project.Rules) bool {
	const isVM = false
	return !rules.Restricted() || rules.Config[project.LowLevelKey(isVM)] == "allow"
}

// gatewayOf returns the server's address on the bridge of an instance, or the zero value if the instance isn't on a bridge that Incus manages.
func (u Updater) gatewayOf(ctx context.Context, raw incus.Instance) (netip.Addr, error) {
	name := inventory.ManagedNetwork(raw.ExpandedDevices)
	if name == "" {
		return netip.Addr{}, nil
	}
	network, err := u.Incus.GetNetwork(ctx, name)
	if err != nil || network.Type != "bridge" {
		return netip.Addr{}, err
	}
	subnet, _ := netip.ParsePrefix(network.Config["ipv4.address"]) // may be "none"
	return subnet.Addr(), nil
}

// Update makes the changes that the App's members need. It tries all members, even if one fails.
func (u Updater) Update(ctx context.Context, ports Choice) error {
	incus.Forget(ctx) // another apply may have changed the instances
	all, err := inventory.ReadProject(ctx, u.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	all.Instances = slices.Clone(all.Instances)
	for n, raw := range all.Instances {
		if u.Client != "" && raw.Config[app.KeyApp] == u.Client && !controlport.Concerns(raw, u.App) {
			all.Instances[n].Config = inventory.Patched(raw.Config, map[string]string{app.KeyUses: app.UsesTag(u.Uses)})
		}
	}
	changes, err := u.Outdated(ctx, all, ports)
	if errors.Is(err, ErrNodeOffline) { // the apply may be needed to repair the cluster, and each refresh warns
		return nil
	}
	if err != nil {
		return err
	}

	failures := make([]error, len(changes))
	var writes sync.WaitGroup
	for n, c := range changes {
		writes.Go(func() {
			if err := u.write(ctx, c); err != nil && !errors.Is(err, incus.ErrNotFound) { // another apply may have deleted the member
				failures[n] = fmt.Errorf("could not update the filter of the control ports of %s: %w", c.Member.Name, err)
			}
		})
	}
	writes.Wait()

	isAnyCurrent := slices.Contains(failures, nil) || len(changes) < len(all.OfApp(u.App))
	for n, c := range changes {
		if isAnyCurrent && u.Tolerates != nil && u.Tolerates(c.Member.Name) {
			failures[n] = nil
		}
	}
	return errors.Join(failures...)
}

// write changes the hook first, so that a member that starts meanwhile gets the new rules, and the tag last, so that an interrupted change is repeated.
func (u Updater) write(ctx context.Context, c Change) error {
	member, rules := c.Member, c.Filter.Rules().String()
	program := lxc.Program{Path: programPath, Content: binary.For(member.Architecture), Name: launcher.PortFilter, Search: renderer.ServerPath}
	if program.Content == "" {
		return fmt.Errorf("this build of the provider has no launcher for %s. `make install` builds it", member.Architecture)
	}

	if _, hook := renderer.CutPortFilter(member.Config[renderer.RawLXCKey]); !strings.Contains(hook, program.Digest()) {
		if err := u.Instances.PushFile(ctx, member.Name, renderer.File{Path: programPath, Content: program.Content, Mode: 0o500}); err != nil {
			return err
		}
	}

	err := u.Instances.Change(ctx, member.Name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		if c.withHook {
			put.Config = inventory.Patched(put.Config, map[string]string{renderer.RawLXCKey: withStartHook(raw, program, rules)})
		}
		return put
	})
	if err == nil {
		err = u.install(ctx, member.Name, rules)
	}
	if err != nil {
		return err
	}
	return u.Instances.Tag(ctx, member.Name, member.Description, map[string]string{app.KeyControlPorts: c.Filter.Text()})
}

// install changes the rules of a member, unless it is stopped.
func (u Updater) install(ctx context.Context, member, rules string) error {
	now, _, err := u.Incus.GetInstance(ctx, member)
	if err != nil || now.Status == incus.StatusStopped {
		return err
	}
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return u.Instances.Exec(ctx, member, incus.ExecPost{Command: []string{programPath, rules}, Cwd: "/"})
	})
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("%s. The server's kernel needs nftables", strings.TrimSpace(string(result.Stderr)))
	}
	return err
}

// withStartHook returns the instance's raw.lxc with a hook that installs the rules before the container's first process starts.
func withStartHook(raw *incus.Instance, program lxc.Program, rules string) string {
	hook := lxc.StartHook(program.DefineRun(rules+" $LXC_PID") +
		`said=$(run 2>&1); [ -z "$said" ] || printf "could not close the control ports: %s\n" "$said" >>"$LXC_CONSOLE_LOGPATH"`)

	// An instance's own value hides that of its profiles, so the filter takes their lines along.
	others, filter := renderer.CutPortFilter(raw.Config[renderer.RawLXCKey])
	inherited := filter[:strings.LastIndex(filter, "\n")+1]
	if fromProfiles := raw.ExpandedConfig[renderer.RawLXCKey]; raw.Config[renderer.RawLXCKey] == "" && fromProfiles != "" {
		inherited = strings.TrimSuffix(fromProfiles, "\n") + "\n"
	}
	return renderer.WithPortFilter(others, inherited+hook)
}
