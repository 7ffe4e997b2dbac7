package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts a service's host names, DNS settings and published ports. segments.go assigns the services to bridges.

// hostName matches the names that are safe in /etc/hosts and in the configuration of dnsmasq.
var hostName = regexp.MustCompile(`^\w[\w-]{0,62}(\.\w[\w-]{0,62}){0,10}$`)

// readNetwork validates network_mode, collects the service's host names in Aliases, and converts the DNS settings.
func (c *converter) readNetwork() {
	config := c.config
	switch mode := config.NetworkMode; {
	case slices.Contains([]string{"", "bridge", "default", "host"}, mode), strings.HasPrefix(mode, types.ServicePrefix):
	case strings.HasPrefix(mode, types.ContainerPrefix):
		c.rejectIgnorable("network_mode", "network_mode", fmt.Sprintf("network_mode is %q, but the stack has no such container. "+
			"Add the Compose file with that container to the stack's `files`", mode))
	case mode == "none":
		if c.UsesOverlay { // the stack has the argument uplink, so all services are on one overlay network
			c.rejectIgnorable("network_mode", "network_mode", `network_mode is "none", but on an overlay each service reaches the others. Remove uplink`)
		}
	default:
		c.rejectIgnorable("network_mode", "network_mode", fmt.Sprintf("network_mode is %q. To join a network, name it in networks", mode))
	}

	const serviceItself = "" // as a key, it reports errors at the service's name
	c.addAliases(serviceItself, config.Name)
	c.addAliases("container_name", config.ContainerName)
	if name := config.Hostname; app.HasTemplate(name) {
		c.readHostnameTemplate()
	} else if name != "" {
		if config.DomainName != "" {
			name += "." + config.DomainName
		}
		c.addAliases("hostname", config.Hostname, name)
		c.rawLXCLines = append(c.rawLXCLines, "lxc.uts.name = "+name)
		if strings.Contains(name, ".") { // otherwise `hostname -f` would find the name of the instance
			c.App.Container.Hosts = append(c.App.Container.Hosts, renderer.Host{Name: name, Address: "127.0.1.1"})
		}
	} else if config.DomainName != "" {
		c.noteIgnored("domainname", "it needs hostname")
	}

	for name, network := range config.Networks {
		if network != nil {
			c.addAliases("networks", network.Aliases...)
			c.noteIgnoredExcept(config.Name, "networks.*.", asMap(c.rawKeys["networks"])[name], "aliases", "ipv4_address", "mac_address")
		}
	}
	for _, other := range c.project.Services {
		for _, link := range other.Links {
			if service, name, _ := strings.Cut(link, ":"); service == config.Name {
				c.addAliases(serviceItself, name)
			}
		}
	}

	slices.Sort(c.Aliases)
	c.Aliases = slices.Compact(c.Aliases)
	c.readResolver()
}

// readHostnameTemplate handles a hostname with a Swarm template such as {{.Node.Hostname}}. The result differs between replicas, so it doesn't become
// an alias of the service.
func (c *converter) readHostnameTemplate() {
	name := strings.TrimSuffix(c.config.Hostname+"."+c.config.DomainName, ".")
	// Validate the name with sample values in place of its templates.
	if example := (app.Identity{App: "a", Replica: "0", Node: "a", Instance: "a"}); !hostName.MatchString(example.FillTemplates(name, "a")) {
		c.reject("hostname", "%q is not a host name. Use letters, digits, dashes, underscores, dots, and templates such as {{.Node.Hostname}}", name)
	}
	c.App.Container.Options.Hostname = name
}

// addAliases validates host names and adds them to Aliases, skipping empty names. key is the Compose key at which errors are reported.
func (c *converter) addAliases(key string, names ...string) {
	for _, name := range names {
		if name != "" && !hostName.MatchString(name) {
			c.reject(key, "%q is not a host name. Use letters, digits, dashes, underscores and dots", name)
		} else if name != "" {
			c.Aliases = append(c.Aliases, strings.ToLower(name))
		}
	}
}

// containerNames returns the additional host names that Docker generates for the service's container, such as shop-web-1. It omits names that are
// invalid, or that are already the App name or an alias of any service.
func (r *reader) containerNames(s Service, byName map[string]Service) (names []string) {
	config := r.project.Services[s.Name]
	if s.App.Replicas == 1 && !s.Deploy.Global && config.ContainerName == "" { // with several replicas, that name would be an instance's own
		names = append(names, strings.ToLower(r.Name+"-"+s.Name+"-1"))
	}
	if r.isForSwarm() { // the names that Swarm adds
		names = append(names, strings.ToLower("tasks."+s.Name), strings.ToLower(r.Name+"_"+s.Name), strings.ToLower("tasks."+r.Name+"_"+s.Name))
	}
	for network := range config.Networks {
		names = append(names, strings.ToLower(s.Name+"."+r.project.Networks[network].Name))
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return !hostName.MatchString(name) || slices.ContainsFunc(slices.Collect(maps.Values(byName)), func(other Service) bool {
			return other.App.Name == name || slices.Contains(other.Aliases, name)
		})
	})
}

// readResolver converts extra_hosts, dns and dns_search. Incus implements the last two, unless the service has to resolve other services, of its own stack
// or on a network shared with other stacks. Only the DNS server of the stack's network knows their names, so the launcher then combines both.
func (c *converter) readResolver() {
	config := c.config
	for _, name := range slices.Sorted(maps.Keys(config.ExtraHosts)) {
		for _, address := range config.ExtraHosts[name] {
			ip, err := netip.ParseAddr(address)
			isAddress := address == renderer.HostGateway || (err == nil && ip.Zone() == "")
			if !hostName.MatchString(name) || !isAddress {
				c.reject("extra_hosts", "%q and %q are not a host name and an address", name, address)
			}
			c.App.Container.Hosts = append(c.App.Container.Hosts, renderer.Host{Name: name, Address: address})
		}
	}

	for _, server := range config.DNS {
		if ip, err := netip.ParseAddr(server); err != nil || ip.Zone() != "" {
			c.reject("dns", "%q is not an address", server)
		}
	}
	for _, domain := range config.DNSSearch {
		if domain != "." && !hostName.MatchString(strings.TrimSuffix(domain, ".")) { // "." means no domain
			c.reject("dns_search", "%q is not a domain", domain)
		}
	}

	needsStackDNS := len(c.project.Services) > 1 || slices.ContainsFunc(c.networksOf(config.Name), c.isSharedNetwork)
	for key, values := range map[string][]string{"oci.dns.nameservers": config.DNS, "oci.dns.search": config.DNSSearch} {
		if len(values) > 0 && !needsStackDNS {
			c.App.Config[key] = strings.Join(values, ",")
		}
	}
	if needsStackDNS && len(config.DNS)+len(config.DNSSearch) > 0 {
		c.App.Container.Options.Resolver = launcher.Resolver{Servers: config.DNS, Search: config.DNSSearch}
	}
}

// readPorts converts the published ports.
func (c *converter) readPorts() {
	if c.config.NetworkMode == "none" && len(c.config.Ports) > 0 {
		c.noteIgnored("ports", "as in Docker, network_mode: none publishes nothing")
		return
	}

	for _, port := range c.config.Ports {
		listen, _, _ := strings.Cut(port.Published, "-") // Docker picks a free port from a range; we take the first
		if listen == "" || listen == "0" {
			c.noteIgnored("ports", "the provider publishes no random port. Write HOST:CONTAINER")
			continue
		}

		// Build the text [ADDRESS:]LISTEN:TARGET/PROTOCOL. Without an address, the port is published on all IPv4 and IPv6 addresses. So the address "::"
		// is left out, and so is "0.0.0.0" if another entry publishes the same port on IPv6.
		text := fmt.Sprintf("%s:%d/%s", listen, port.Target, cmp.Or(port.Protocol, "tcp"))
		if ip, err := netip.ParseAddr(port.HostIP); err == nil && ip.Is6() && !ip.IsUnspecified() {
			text = "[" + port.HostIP + "]:" + text
		} else if port.HostIP != "" && (!ip.IsUnspecified() || (ip.Is4() && !c.publishesOnIPv6(port))) {
			text = port.HostIP + ":" + text
		}
		p, err := app.ParsePublished(text)
		if err != nil {
			c.reject("ports", "%s", err)
			continue
		}
		if c.firstTCPPort == 0 && p.Protocol == "tcp" {
			c.firstTCPPort = p.Target
		}

		// compose-go expands a range into single ports, so merge consecutive ports back into a range.
		all := c.App.Ports
		last := len(all) - 1
		continuesRange := last >= 0 && all[last].Address == p.Address && all[last].Protocol == p.Protocol &&
			all[last].Listen+all[last].Count == p.Listen && all[last].Target+all[last].Count == p.Target
		if continuesRange {
			all[last].Count++
		} else if !slices.Contains(all, p) {
			c.App.Ports = append(all, p)
		}
	}
}

// publishesOnIPv6 reports whether the service also publishes the same host port on all IPv6 addresses.
func (c *converter) publishesOnIPv6(port types.ServicePortConfig) bool {
	return slices.ContainsFunc(c.config.Ports, func(other types.ServicePortConfig) bool {
		return other.Published == port.Published && other.Protocol == port.Protocol && (other.HostIP == "" || other.HostIP == "::")
	})
}

// checkConflicts rejects two services that publish the same port or would get the same App name. If several services claim a host name, it leaves
// that name to only one of them by changing the others' Aliases, and adds a note.
func (r *reader) checkConflicts(services []Service) (errs []error) {
	for n, s := range services {
		for _, other := range services[:n] {
			for _, p := range s.App.Ports {
				if slices.ContainsFunc(other.App.Ports, p.Overlaps) {
					errs = append(errs, &Error{r.locate("services." + s.Name + ".ports"),
						fmt.Sprintf("services %q and %q both publish %s port %d. Change one of the two", other.Name, s.Name, p.Protocol, p.Listen)})
				}
			}
			if s.App.Name == other.App.Name {
				errs = append(errs, &Error{r.locate("services." + s.Name),
					fmt.Sprintf("services %q and %q would both be the App %s. Rename one of the two", other.Name, s.Name, s.App.Name)})
			}
		}
	}

	// A service always keeps its own name. Any other alias goes to the first service that claims it.
	owners := map[string]string{}
	for _, s := range services {
		owners[strings.ToLower(s.Name)] = s.Name
	}
	for n, s := range services {
		services[n].Aliases = slices.DeleteFunc(s.Aliases, func(name string) bool {
			owners[name] = cmp.Or(owners[name], s.Name)
			if owners[name] != s.Name {
				r.noteIgnoredFor(s.Name, "the name "+name, "it resolves only to "+owners[name])
			}
			return owners[name] != s.Name
		})
	}
	return errs
}
