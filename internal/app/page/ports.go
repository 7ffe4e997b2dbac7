package page

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// This file chooses the ports on which the page check requests a page, and the ports that a new version must keep open.
//
// A Page is both the request for one port and the result of its last probe.

// Mode turns the page check of a workload on or off.
type Mode int

// Values of Mode.
const (
	Off       Mode = iota
	Automatic      // the default, if the user has not configured the check
	Requested      // the user has set the argument page, so even ports that didn't speak HTTP are probed again
)

// Settings configure the page check of a workload. They are not part of the hashes that trigger a rollout.
type Settings struct {
	Mode  Mode
	Path  string // empty for "/"
	Host  string // Host header; empty if the configuration specifies none
	Ports []int  // TCP ports on which the workload may serve pages, the most likely one first
	// Named lists the ports that the configuration exposes, or routes clients to.
	Named sockets.Ports

	Proxy Proxy
}

// maxPorts limits the number of probed ports, so that the check doesn't turn into a port scan if an image exposes a large range.
const maxPorts = 6

// Pages returns the pages to probe. It carries over the results of an earlier probe from previous, as far as they still apply.
func (s Settings) Pages(previous Pages) (all Pages) {
	if s.Mode == Off {
		return nil
	}

	for _, port := range s.Ports {
		isListed := all.OnPort(port).Port != 0
		if isListed || IsForOtherProtocol(port) || len(all) == maxPorts {
			continue
		}
		all = append(all, s.pageOn(port, previous.OnPort(port)))
	}
	previouslyOpen := previous.Required()
	return all.Requiring(s.Named, previouslyOpen)
}

// Requiring returns a copy that marks the ports that a new version must keep open: those that the configuration names, and that are open now. If such
// a port has no page, it gets an entry without a Path.
func (all Pages) Requiring(named, open sockets.Ports) Pages {
	all = slices.Clone(all)
	for _, port := range slices.Concat(named.TCP, named.UDP) {
		if isListed := all.OnPort(port).Port != 0; !isListed {
			all = append(all, Page{Port: port, Protocol: NotHTTP}) // NotHTTP keeps the port from being probed
		}
	}

	for n, p := range all {
		all[n].NeedsTCP = slices.Contains(named.TCP, p.Port) && (p.Works() || slices.Contains(open.TCP, p.Port))
		all[n].NeedsUDP = slices.Contains(named.UDP, p.Port) && slices.Contains(open.UDP, p.Port)
	}
	return slices.DeleteFunc(all, func(p Page) bool { return p.Path == "" && !p.NeedsTCP && !p.NeedsUDP })
}

// Required returns the ports that Requiring has marked.
func (all Pages) Required() (ports sockets.Ports) {
	for _, p := range all {
		if p.NeedsTCP {
			ports.TCP = append(ports.TCP, p.Port)
		}
		if p.NeedsUDP {
			ports.UDP = append(ports.UDP, p.Port)
		}
	}
	return ports
}

// Cover reports whether each of the given ports has a working page, which proves that it is open. A page proves nothing about a UDP port.
func (all Pages) Cover(ports sockets.Ports) bool {
	return len(ports.UDP) == 0 && !slices.ContainsFunc(ports.TCP, func(port int) bool { return !all.OnPort(port).Works() })
}

// pageOn returns the page to probe on a port. previous is the earlier result for that port, or the zero value.
func (s Settings) pageOn(port int, previous Page) Page {
	p := Page{Port: port, Path: cmp.Or(s.Path, "/"), Host: s.Host, Proxy: s.Proxy}

	// Detect the protocol again if the user has asked for the check, or if Requiring has added the port without probing it.
	if previous.Protocol == NotHTTP && (s.Mode == Requested || previous.Path == "") {
		return p
	}

	p.Protocol = previous.Protocol
	if previous.Path != p.Path {
		return p
	}

	// The path is the same, so the earlier response still applies.
	p.Status = previous.Status
	p.Target = previous.Target
	p.Size = previous.Size
	p.HasErrorTitle = previous.HasErrorTitle
	if previous.Host == p.Host { // Alias, the host name that the service redirects to, is only valid for the same Host header
		p.Alias = previous.Alias
	}
	return p
}

// IsForOtherProtocol reports whether a port is well known for a protocol other than HTTP. Such ports are not probed, because the request could be
// logged as an attack, or come out of a printer.
func IsForOtherProtocol(port int) bool { return slices.Contains(otherPorts, port) }

var otherPorts = slices.Concat(
	[]int{1433, 1521, 3050, 3306, 5432, 5433, 6379, 6380, 6432, 7687, 9042, 11211, 16379, 26257, 26379, 27017, 27018, 27019, 33060}, // databases

	[]int{1883, 2181, 4222, 4369, 5671, 5672, 8883, 9092, 25672, 61613, 61616}, // queues
	[]int{24, 25, 110, 143, 465, 587, 993, 995, 1025, 2525, 4190},              // mail
	[]int{22, 23, 222, 2022, 2222, 3389, 4822, 5900, 5901},                     // shells and desktops
	[]int{515, 631, 9100, 9101, 9102},                                          // printers
	[]int{20, 21, 111, 139, 445, 548, 873, 990, 2049, 3260, 9418, 22000},       // files
	[]int{53, 88, 389, 514, 601, 636, 853, 3890, 5335},                         // names and logs
	[]int{1080, 1194, 3128, 6881, 8388, 9050, 51413},                           // proxies, tunnels and torrents
	[]int{554, 1935, 3478, 5060, 5061, 5222, 5269, 6667, 6697, 8554, 64738},    // streams and chat
	[]int{502, 3493, 6053, 6638, 25565, 25575},                                 // devices and games
)
