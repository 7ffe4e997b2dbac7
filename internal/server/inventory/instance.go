package inventory

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Instance is one instance of an App. Package outcome keeps a part of it in Terraform's private state.
type Instance struct {
	Name  string
	Node  string
	Tags  app.Tags
	State State
	IPv4  string
	IPv6  string
	// Unaddressed reports whether DHCP has failed; see Reader.SilentBridge. Incus asks again only at the next start.
	Unaddressed bool
	// Unguarded reports whether a refresh has found that the wrong instances may reach its control ports, or its upstreams in stacks.
	Unguarded bool
	// Suspended reports whether the instance was stopped by a recreate update and hasn't run since; see Suspension.
	Suspended bool
	// HeldAddress is the FixedAddress that a suspension has taken from the instance.
	HeldAddress netip.Addr
	// Mounts are the instance's custom volumes, by device.
	Mounts map[string]Mount
	// Devices are the instance's expanded devices: its own and those from its profiles.
	Devices map[string]map[string]string
	// Defaults are the devices that the instance's profiles define. They are read only if OwnDevices contains more than volumes.
	Defaults map[string]map[string]string
	// Drift contains the names of settings that were changed outside Terraform.
	Drift []string
	// Interrupted reports whether Drift may be from an apply that has not ended.
	Interrupted bool
	// Added contains the names of devices and configuration keys that were added outside Terraform. A new instance doesn't get them.
	Added []string
	// Stale contains the names of upstreams whose replicas have changed since the instance was last updated.
	Stale []string

	// Invalid contains the tags that were changed outside Terraform. Tags has the values that repair them.
	Invalid []app.InvalidTag
	// Format0 reports whether the server still has the instance's tags in format 0. All other fields have the present format.
	Format0 bool
	// Config is the instance's own configuration, without keys from profiles. Changes made by a suspension are left out; see Given.
	Config      map[string]string
	Description string
	// OwnDevices are the instance's devices that don't come from profiles.
	OwnDevices map[string]map[string]string
	Profiles   []string
	NICs       map[string]incus.InstanceStateNetwork
	Status     string
	VM         bool
	Created    time.Time
	LastStart  time.Time
	// CloudInit reports whether the instance or its profiles have configuration for cloud-init.
	CloudInit bool
	// Agent reports whether the agent of a virtual machine responds. It is also true if security.agent.metrics keeps Incus from asking.
	Agent bool
	// RestartsPaused reports whether the provider has turned off automatic restarts, for a stop or until a commit. Config doesn't show this.
	RestartsPaused bool
	// Halted reports whether `running = false` has stopped the instance, and no apply has started it since. Config doesn't show this.
	Halted bool
	// Undecided reports whether the instance is from a rollout of several Apps that is not committed.
	Undecided bool
	// Restarted is nil unless the instance has started since an apply has last started it; see app.KeyStarted.
	Restarted *Restarts
	// HeedsFence is launcher.Settings.HeedsFence.
	HeedsFence bool
	// Watched is launcher.Settings.HasWatcher. Such an instance has a container image, and may have hooks.
	Watched bool
	// Avoids has the nodes that were drained when the instance was created, and perhaps app.AnyNode.
	Avoids []string
	// Crashing reports whether a refresh has found that the instance keeps crashing; see diagnose.Diagnoser.MarkUnhealthy.
	Crashing bool
	// Sick reports whether a refresh has found that it is unhealthy.
	Sick bool
	// LacksRules reports whether a refresh has found that the server's firewall has lost the rules of its ports.
	LacksRules bool
	// Fault is nil unless a refresh has found that it is a broken member of a cluster; see package redundancy.
	Fault *Fault
}

// Restarts says when an instance has started without an apply. Private state has it, so its JSON names never change.
type Restarts struct {
	Since time.Time `json:"since"`
	Last  time.Time `json:"last"`
}

// RestartsOf returns nil if the last start of an instance was that of an apply, or if that is unknown because it has no log.
func RestartsOf(raw *incus.Instance) *Restarts {
	started, err := strconv.ParseInt(raw.Config[app.KeyStarted], 10, 64)
	if err != nil || raw.LastUsedAt.Unix() <= started {
		return nil
	}
	return &Restarts{Since: time.Unix(started, 0).UTC(), Last: raw.LastUsedAt}
}

// newInstance converts an Incus instance to an Instance. On a standalone server, Node is the server's name.
func newInstance(raw *incus.Instance, tags app.Tags, server *incus.Server) *Instance {
	i := &Instance{
		Name: raw.Name, Node: raw.Location, Tags: tags, State: stateOf(raw),
		Suspended: IsSuspended(raw), Mounts: MountsOf(withDetachedVolumes(raw, raw.Devices)), Devices: raw.ExpandedDevices,
		Config: Given(raw), Description: raw.Description, OwnDevices: ownDevices(raw), Status: raw.Status,
		Profiles: slices.DeleteFunc(slices.Clone(raw.Profiles), app.IsFence),
		VM:       raw.Type == "virtual-machine", CloudInit: HasCloudInit(raw.ExpandedConfig), Created: raw.CreatedAt,
	}
	maps.Copy(i.Mounts, MountsOf(withExchangedVolumes(raw, nil)))
	i.OwnDevices = withExchangedVolumes(raw, i.OwnDevices)
	if i.Suspended {
		i.OwnDevices = withDetachedVolumes(raw, i.OwnDevices)
	}
	held, _, _ := SuspensionOf(raw) // Invalid reports a tag that can't be read
	i.HeldAddress = FixedAddress(held.Devices)
	i.Invalid, i.Format0 = invalidTags(raw), app.IsFormat0(raw.Config)
	if i.Node == "none" || i.Node == "" {
		i.Node = server.Environment.ServerName
	}
	metrics := raw.ExpandedConfig["security.agent.metrics"]
	i.Agent = (raw.State != nil && raw.State.Processes > 0) || (metrics != "" && !app.IsTrue(metrics)) // without the agent, Incus reports -1 processes
	i.RestartsPaused = raw.Config[app.KeyRestartsOff] != ""
	i.Halted = raw.Config[app.KeyHalted] != ""
	i.Avoids = strings.FieldsFunc(raw.Config[app.KeyAvoidedNodes], func(r rune) bool { return r == ',' })
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	i.Watched = settings.HasWatcher
	if raw.Config[app.KeyStack] != "" && server.Environment.ServerClustered {
		i.HeedsFence = settings.HeedsFence
	}
	i.LastStart = raw.LastUsedAt
	i.Restarted = RestartsOf(raw)
	i.readAddresses(raw.State)
	return i
}

// HasCloudInit reports whether an instance's configuration has settings for cloud-init.
func HasCloudInit(config map[string]string) bool {
	for key := range config {
		if strings.HasPrefix(key, "cloud-init.") {
			return true
		}
	}
	return false
}

// ownDevices returns an instance's own devices, except those for ports and the log, and network devices that the provider has copied from profiles.
func ownDevices(raw *incus.Instance) map[string]map[string]string {
	own := maps.Clone(raw.Devices)
	maps.DeleteFunc(own, IsPortDevice)
	delete(own, app.LogDevice)
	for name := range strings.SplitSeq(raw.Config[app.KeyNICs], ",") {
		delete(own, name)
	}
	return own
}

// readAddresses sets IPv4 and IPv6 to the first global address of each family, visiting interfaces in alphabetical order. It skips the App's
// floating (VRRP) address.
func (i *Instance) readAddresses(state *incus.InstanceState) {
	if state == nil {
		return
	}
	i.NICs = state.Network
	shared, _ := FloatingOf(i.Config)
	// Prefer the interfaces that Incus added. Software in the instance can add its own, such as cni0 or docker0, which other instances can't reach.
	names := sortedKeys(state.Network)
	devices := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return state.Network[name].HostName == "" && i.Devices[name]["type"] != "nic"
	})
	for _, name := range append(devices, names...) {
		for _, a := range state.Network[name].Addresses {
			if a.Scope != "global" || a.Address == shared {
				continue
			}
			switch {
			case a.Family == "inet" && i.IPv4 == "":
				i.IPv4 = a.Address
			case a.Family == "inet6" && i.IPv6 == "":
				i.IPv6 = a.Address
			}
		}
	}
}

// Addresses returns the global addresses, IPv4 first.
func (i *Instance) Addresses() []string {
	return slices.DeleteFunc([]string{i.IPv4, i.IPv6}, func(address string) bool { return address == "" })
}

// AddressFor returns i.IPv4 if listen is an IPv4 address, and i.IPv6 otherwise.
func (i *Instance) AddressFor(listen string) string {
	if ip, err := netip.ParseAddr(listen); err == nil && ip.Unmap().Is4() {
		return i.IPv4
	}
	return i.IPv6
}

// Promoted reports whether the server has the instance tagged as active.
func (i *Instance) Promoted() bool { return i.Config[app.KeyPhase] == string(app.Active) }

// HasServed reports whether the instance is promoted, or was promoted before a rollback.
func (i *Instance) HasServed() bool { return i.Promoted() || i.Config[app.KeyDemoted] == "true" }

// FirstRun returns the ID of the apply that created the instance.
func (i *Instance) FirstRun() string { return cmp.Or(i.Config[app.KeyFirstRun], i.Config[app.KeyRun]) }

// Protected reports whether the user has protected the instance from deletion.
func (i *Instance) Protected() bool { return i.Config["security.protection.delete"] == "true" }

// Describe summarizes the instance's network interfaces, to explain in an error why it has no usable address.
func (i *Instance) Describe() string {
	if len(i.NICs) == 0 {
		return fmt.Sprintf("instance %s is %s and has no network interface", i.Name, strings.ToLower(i.Status))
	}
	var nics []string
	for _, name := range sortedKeys(i.NICs) {
		var addresses []string
		for _, a := range i.NICs[name].Addresses {
			addresses = append(addresses, a.Address+" ("+a.Scope+")")
		}
		if len(addresses) == 0 {
			addresses = []string{"no address"}
		}
		nics = append(nics, fmt.Sprintf("%s (%s) has %s", name, i.NICs[name].State, strings.Join(addresses, ", ")))
	}
	return fmt.Sprintf("instance %s is %s; %s", i.Name, strings.ToLower(i.Status), strings.Join(nics, "; "))
}

// Replica groups a replica's instances by role: active, candidate, and retired (replaced, but not yet deleted).
type Replica struct {
	// Offline says why the replica can't be changed, such as "node n1 is offline". It is empty if the node is available.
	Offline   string
	Active    *Instance
	Candidate *Instance
	Retired   []*Instance
}

// Instances returns all of a replica's instances, sorted by generation.
func (r *Replica) Instances() []*Instance {
	all := slices.Clone(r.Retired)
	for _, i := range []*Instance{r.Active, r.Candidate} {
		if i != nil {
			all = append(all, i)
		}
	}
	return all
}

// Arrange groups instances into a Replica. The newest promoted instance is active, older instances are retired, and a newer instance is the
// candidate.
func Arrange(instances []*Instance) *Replica {
	slices.SortFunc(instances, func(a, b *Instance) int {
		return cmp.Or(cmp.Compare(a.Tags.Generation, b.Tags.Generation), cmp.Compare(a.Name, b.Name)) // the name breaks ties, as between web-g0 and web-0-g0
	})
	r := &Replica{}
	for _, i := range instances {
		switch {
		case i.Tags.Phase == app.Active:
			if r.Active != nil {
				r.Retired = append(r.Retired, r.Active)
			}
			r.Active = i
		case r.Candidate != nil:
			r.Retired = append(r.Retired, r.Candidate)
			r.Candidate = i
		default:
			r.Candidate = i
		}
	}
	if r.Candidate != nil && r.Active != nil && r.Candidate.Tags.Generation < r.Active.Tags.Generation {
		r.Retired = append(r.Retired, r.Candidate)
		r.Candidate = nil
	}
	return r
}

// IsImported reports whether the instance was created outside the provider. Its root disk may then have data that no image can bring back.
func (i *Instance) IsImported() bool { return i.FirstRun() == "" }
