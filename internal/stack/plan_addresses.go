package stack

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file has what a proxy and the home network need to know about a service.

// Addresses holds the fixed addresses of a service. They are empty if it has none.
type Addresses struct {
	MAC    string
	LAN    string
	Leased bool // LAN comes from DHCP
}

// AddressesOf returns those of the App of a service.
func AddressesOf(a renderer.App) Addresses {
	lan := a.Container.Options.Network.LAN
	if lan == nil {
		return Addresses{MAC: a.Devices["eth0"]["hwaddr"]}
	}
	fixed, _, _ := strings.Cut(lan.Address, "/")
	return Addresses{MAC: a.Devices[launcher.LANDevice]["hwaddr"], LAN: fixed, Leased: fixed == ""}
}

// Addresses returns those of the service, with its present lease.
func (s *Service) Addresses() Addresses {
	config, _ := s.Config()
	all := AddressesOf(config.App)
	if i := s.Seen.First(); i != nil && all.Leased {
		for _, a := range i.NICs[launcher.LANDevice].Addresses {
			if a.Family == "inet" && all.LAN == "" {
				all.LAN = a.Address
			}
		}
	}
	return all
}

// Labels returns those of the service; see compose.Service.
func (s ServiceChange) Labels() map[string]*string { return s.service.Labels }

// LowestPort returns the lowest port that the service exposes; 0 for none. With a new image, only Work.LowestPort knows it.
func (s ServiceChange) LowestPort() (port int, known bool) {
	if s.before == nil || s.before.Facts.Digest == "" {
		return 0, false
	}

	port = s.service.LowestPort(s.before.Facts)
	isOfFile := port != 0 && port == s.service.Exposed // if a new image has a lower one, the next change takes that
	return port, s.keepsImage() || isOfFile
}
