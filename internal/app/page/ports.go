package page

import (
	"cmp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// Mode turns the page check of a workload on or off.
type Mode int

// The modes.
const (
	Off       Mode = iota
	Automatic      // the user has said nothing
	Requested      // the user has written the argument page, so no port is remembered as Other
)

// Settings configure the page check of a workload. They are in no hash.
type Settings struct {
	Mode  Mode
	Path  string // empty for "/"
	Host  string // empty if the configuration names none
	Ports []int  // TCP ports on which it may serve, the most likely one first
	// Named has the ports that the configuration exposes, or to which it sends visitors.
	Named sockets.Ports

	Proxy Proxy
}

// maxPorts keeps an image that exposes a range from being scanned.
const maxPorts = 6

// Pages returns what to ask, with the answers that are known already.
func (s Settings) Pages(known Pages) (all Pages) {
	if s.Mode == Off {
		return nil
	}

	for _, port := range s.Ports {
		isListed := all.On(port).Port != 0
		if isListed || IsForOtherProtocol(port) || len(all) == maxPorts {
			continue
		}
		all = append(all, s.pageOn(port, known.On(port)))
	}
	return all.Requiring(s.Named, known.Required())
}

// Requiring notes the ports that a new version must open: those that the configuration names, and that are open now.
func (all Pages) Requiring(named, open sockets.Ports) Pages {
	all = slices.Clone(all)
	for _, port := range slices.Concat(named.TCP, named.UDP) {
		if all.On(port).Port == 0 {
			all = append(all, Page{Port: port, Protocol: Other})
		}
	}

	for n, p := range all {
		all[n].NeedsTCP = slices.Contains(named.TCP, p.Port) && (p.Works() || slices.Contains(open.TCP, p.Port))
		all[n].NeedsUDP = slices.Contains(named.UDP, p.Port) && slices.Contains(open.UDP, p.Port)
	}
	return slices.DeleteFunc(all, func(p Page) bool { return p.Path == "" && !p.NeedsTCP && !p.NeedsUDP })
}

// Required returns the ports that Requiring has noted.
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

// Cover reports whether working pages show that all of some ports are open.
func (all Pages) Cover(ports sockets.Ports) bool {
	return len(ports.UDP) == 0 && !slices.ContainsFunc(ports.TCP, func(port int) bool { return !all.On(port).Works() })
}

func (s Settings) pageOn(port int, known Page) Page {
	p := Page{Port: port, Path: cmp.Or(s.Path, "/"), Host: s.Host, Proxy: s.Proxy}
	if known.Protocol == Other && (s.Mode == Requested || known.Path == "") {
		return p
	}

	p.Protocol = known.Protocol
	if known.Path != p.Path {
		return p
	}

	p.Status = known.Status
	p.Target = known.Target
	p.Size = known.Size
	p.HasErrorTitle = known.HasErrorTitle
	if known.Host == p.Host {
		p.Alias = known.Alias
	}
	return p
}

// IsForOtherProtocol reports whether a port is known for something else than web pages. A request might be logged as an attack there, or printed.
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
