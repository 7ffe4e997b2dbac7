package stack

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file provides the addresses, labels and ports of a service, which users need to configure a reverse proxy or their home network.

// Addresses holds the fixed addresses of a service. A field is empty if the service has no such address.
type Addresses struct {
	MAC    string // the MAC address of the interface on the home network if there is one, and otherwise of eth0
	LAN    string // the IPv4 address on the home network
	Leased bool   // LAN comes from DHCP
}

// AddressesOf returns the addresses that are configured for the App of a service.
func AddressesOf(a renderer.App) Addresses {
	lan := a.Container.Options.Network.LAN
	if lan == nil {
		return Addresses{MAC: a.Devices["eth0"]["hwaddr"]}
	}
	fixed, _, _ := strings.Cut(lan.Address, "/")
	return Addresses{MAC: a.Devices[launcher.LANDevice]["hwaddr"], LAN: fixed, Leased: fixed == ""}
}

// Addresses returns the addresses of the existing service, including its current DHCP address on the LAN.
func (s *Service) Addresses() Addresses {
	config, _ := s.Config()
	all := AddressesOf(config.App)
	if i := s.Observed.First(); i != nil && all.Leased {
		for _, a := range i.NICs[launcher.LANDevice].Addresses {
			if a.Family == "inet" && all.LAN == "" {
				all.LAN = a.Address
			}
		}
	}
	return all
}

// Labels returns the Compose labels of the service. A value is nil if a plan must not show it, for example because it uses a secret.
func (s ServiceChange) Labels() map[string]*string { return s.compose.Labels }

// LowestPort returns the lowest port that the service exposes, or 0 if there is none. known is false if the port depends on an image that has not
// been read yet. Use Work.LowestPort in that case.
func (s ServiceChange) LowestPort() (port int, known bool) {
	if s.existing == nil || s.existing.ImageInfo.Digest == "" { // no image metadata is stored
		return 0, false
	}

	port = s.compose.LowestPort(s.existing.ImageInfo)
	// A port from `expose` or `ports` is known without the image. If a new image exposes a lower port, the next change picks it up.
	isFromComposeFile := port != 0 && port == s.compose.Exposed
	return port, s.keepsImage() || isFromComposeFile
}
