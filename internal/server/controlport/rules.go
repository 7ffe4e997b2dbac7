// Package controlport closes the ports that control a cluster or carry its replication, such as those of etcd, Patroni and Galera, to everyone who doesn't
// need them. An App type names its ports; see renderer.Controlled.
//
// The filter is in the network namespace of each member. A firewall of the bridge would not see the neighbours on the same bridge, could not be changed
// while a node is offline, and would be lost if something flushed the server's rules.
//
// Each member has a tag with the ports and the addresses that it admits. So the apply of a client can admit its new instances without the configuration of
// the cluster, and the addresses of stopped instances are remembered.
package controlport

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Filter is the value of the tag app.KeyControlPorts. Other releases read it too, so its JSON names must not change.
type Filter struct {
	Ports   []renderer.ControlPort `json:"ports"`
	Members Senders                `json:"members,omitempty"`
	Clients Senders                `json:"clients,omitempty"` // the instances of the Apps that name this App in upstreams
	UsedAs  []string               `json:"used_as,omitempty"` // the keys of upstreams under which they do
	Server  netip.Addr             `json:"server,omitzero"`   // the server's address on the members' bridge
}

// Senders are the instances that a filter admits, by name.
type Senders map[string]Sender

// Sender is such an instance.
type Sender struct {
	ID        string       `json:"id,omitempty"` // identifies the instance after a rename
	Addresses []netip.Addr `json:"addresses"`
}

func (all Senders) has(raw incus.Instance) bool { return len(all.find(raw).Addresses) > 0 }

// find returns the entry of an instance, or the zero value. Incus shows only the name of an instance on an offline node.
func (all Senders) find(raw incus.Instance) Sender {
	if id := raw.Config[idKey]; id != "" {
		for _, s := range all {
			if s.ID == id {
				return s
			}
		}
		return Sender{}
	}
	return all[raw.Name]
}

const idKey = "volatile.uuid"

// add adds an instance with its present addresses. It takes the recorded ones if the instance is stopped or offline, or is still waiting for DHCP.
func (all Senders) add(raw incus.Instance, recorded Senders) {
	s, before := Sender{raw.Config[idKey], inventory.AddressesOf(raw)}, recorded.find(raw)
	if !slices.ContainsFunc(s.Addresses, netip.Addr.Is4) && len(before.Addresses) > 0 {
		s = before
	}
	if len(s.Addresses) > 0 {
		all[raw.Name] = s
	}
}

func (all Senders) addresses() (list []netip.Addr) {
	for _, s := range all {
		list = append(list, s.Addresses...)
	}
	return list
}

// FilterOf returns the filter of an instance, or the zero value if it has none.
func FilterOf(config map[string]string) (f Filter) {
	if json.Unmarshal([]byte(config[app.KeyControlPorts]), &f) != nil {
		return Filter{}
	}
	return f
}

// Text returns the value of the tag, which is empty without ports.
func (f Filter) Text() string {
	if len(f.Ports) == 0 {
		return ""
	}
	text, _ := json.Marshal(f) // can't fail for strings, numbers and addresses
	return string(text)
}

// PortsOf returns the control ports of an App, except those that the user has published. endpoint may be nil.
func PortsOf(kind renderer.Renderer, a renderer.App, endpoint *app.Endpoint) []renderer.ControlPort {
	controlled, isControlled := kind.(renderer.Controlled)
	if !isControlled || a.Alone {
		return nil
	}
	return slices.DeleteFunc(controlled.ControlPorts(a), func(c renderer.ControlPort) bool {
		inEndpoint := endpoint != nil && slices.ContainsFunc(endpoint.Ports, func(p app.Port) bool { return p.Target == c.Port })
		// A port on a loopback address of the server is relayed from inside the instance.
		return inEndpoint || slices.ContainsFunc(a.Ports, func(p app.Published) bool {
			return p.Target <= c.Port && c.Port < p.Target+max(p.Count, 1) && !p.Address.IsLoopback()
		})
	})
}

// Rules returns what the filter means for each port.
func (f Filter) Rules() (all launcher.PortRules) {
	for _, c := range f.Ports {
		if len(c.OnlyAs) > 0 && !slices.ContainsFunc(c.OnlyAs, func(key string) bool { return slices.Contains(f.UsedAs, key) }) {
			continue
		}
		admits := f.Members.addresses()
		if c.ForClients {
			admits = append(admits, f.Clients.addresses()...)
		}
		if f.Server.IsValid() {
			admits = append(admits, f.Server)
		}
		slices.SortFunc(admits, netip.Addr.Compare)
		all = append(all, launcher.PortRule{Port: c.Port, Admits: slices.Compact(admits)})
	}
	return all
}

// keysFor returns the keys of upstreams under which an instance names the App. The upstreams of a stack's service are other services.
func keysFor(raw incus.Instance, name string) (keys []string) {
	for key, used := range app.Uses(raw.Config) {
		if used == name && app.StackOf(raw.Config) == "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// Concerns reports whether an instance is a member or a client of the App.
func Concerns(raw incus.Instance, name string) bool {
	return raw.Config[app.KeyApp] == name || len(keysFor(raw, name)) > 0
}

// Admitting returns a filter for the App's present members and clients, without ports and server. An instance that is stopped or on an offline node keeps
// the address that the members have recorded. project needs the runtime state of the instances that concern the App.
func Admitting(project inventory.Project, name string) Filter {
	recorded := Filter{Members: Senders{}, Clients: Senders{}}
	for _, raw := range project.OfApp(name) {
		f := FilterOf(raw.Config)
		maps.Copy(recorded.Members, f.Members)
		maps.Copy(recorded.Clients, f.Clients)
		recorded.UsedAs = append(recorded.UsedAs, f.UsedAs...)
	}

	f := Filter{Members: Senders{}, Clients: Senders{}}
	for _, raw := range project.Instances {
		switch keys := keysFor(raw, name); {
		case raw.Config[app.KeyApp] == name, raw.Unreachable() && recorded.Members.has(raw):
			f.Members.add(raw, recorded.Members)
		case len(keys) > 0:
			f.Clients.add(raw, recorded.Clients)
			f.UsedAs = append(f.UsedAs, keys...)
		case raw.Unreachable() && recorded.Clients.has(raw): // Incus doesn't show its tags
			f.Clients.add(raw, recorded.Clients)
			f.UsedAs = append(f.UsedAs, recorded.UsedAs...)
		}
	}
	f.UsedAs = slices.Compact(slices.Sorted(slices.Values(f.UsedAs)))
	return f
}

// ShutOut returns, for each running member of an App, the running members and clients that it doesn't admit although it should. That happens if the
// member's node was offline while they were created. It goes by their names, so the instances need no runtime state.
func ShutOut(project inventory.Project, name string) map[string][]string {
	all := map[string][]string{}
	for _, member := range project.OfApp(name) {
		f := FilterOf(member.Config)
		for _, raw := range project.Instances {
			isInService := raw.Running() && raw.Config[app.KeyPhase] == string(app.Active)
			isAdmitted := f.Members.has(raw) || f.Clients.has(raw)
			if len(f.Rules()) > 0 && member.Running() && isInService && Concerns(raw, name) && !isAdmitted {
				all[member.Name] = append(all[member.Name], raw.Name)
			}
		}
	}
	return all
}
