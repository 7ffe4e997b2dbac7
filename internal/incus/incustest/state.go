package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func (s *Server) getState(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.find(projectOf(r), r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	return object(s.stateOf(i)), nil
}

// stateOf returns the state of an instance. The caller holds the lock.
func (s *Server) stateOf(i *instance) *incus.InstanceState {
	state := &incus.InstanceState{Status: i.Status, StatusCode: i.StatusCode}
	if i.Status == incus.StatusStopped {
		return state
	}
	state.Pid, state.Processes = i.pid, 2
	if started, err := time.Parse(time.RFC3339Nano, i.startedAt); err == nil {
		state.StartedAt = started
	}
	state.Network = map[string]incus.InstanceStateNetwork{"lo": {
		Addresses: []incus.InstanceStateAddress{{Family: "inet", Address: "127.0.0.1", Netmask: "8", Scope: "local"}},
		State:     "up", Type: "loopback",
	}}
	devices := s.devicesOf(i)
	for name, device := range devices {
		if device["type"] != "nic" {
			continue
		}
		card := incus.InstanceStateNetwork{Hwaddr: orDefault(device["hwaddr"], i.Config["volatile."+name+".hwaddr"]), State: "up", Type: "broadcast", Addresses: []incus.InstanceStateAddress{}}
		if address, ok := i.addresses[name]; ok {
			bits := "24"
			if n := s.network(networkOf(device)); n != nil {
				bits = strconv.Itoa(n.subnet.Bits())
			}
			card.Addresses = append(card.Addresses, incus.InstanceStateAddress{Family: "inet", Address: address.String(), Netmask: bits, Scope: "global"})
		}
		state.Network[orDefault(device["name"], name)] = card
	}
	if s.OnState != nil {
		s.OnState(i.Instance, state)
	}
	return state
}

func (s *Server) putState(r *http.Request) (reply, error) {
	name, project := r.PathValue("name"), projectOf(r)
	var put incus.InstanceStatePut
	if err := read(r, &put); err != nil {
		return nil, err
	}
	s.mu.Lock()
	_, err := s.find(project, name)
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	act, ok := map[string]func() error{
		"start":    func() error { return s.startInstance(project, name) },
		"stop":     func() error { return s.stopInstance(project, name, put) },
		"restart":  func() error { return s.restartInstance(project, name, put) },
		"freeze":   func() error { return s.setStatus(project, name, incus.StatusRunning, incus.StatusFrozen, 110) },
		"unfreeze": func() error { return s.setStatus(project, name, incus.StatusFrozen, incus.StatusRunning, 103) },
	}[put.Action]
	if !ok {
		return nil, fail(http.StatusBadRequest, fmt.Sprintf("Unknown action: '%s'", put.Action))
	}
	return s.run(r, "Changing the state of an instance", "/1.0/instances/"+name, func() (any, error) { return nil, act() }), nil
}

// startInstance starts an instance and assigns its addresses.
func (s *Server) startInstance(project, name string) error {
	s.mu.Lock()
	i, err := s.find(project, name)
	if err == nil && i.Status != incus.StatusStopped {
		err = fail(http.StatusInternalServerError, "The instance is already running")
	}
	if err == nil && s.show(i, false).ExpandedConfig[startProtection] == "true" {
		err = fail(http.StatusInternalServerError, "Instance has startup protection enabled")
	}
	if err == nil {
		err = s.checkParents(i)
	}
	if err == nil && i.rootless {
		err = fail(http.StatusInternalServerError, "Failed to handle idmapped storage: Failed expanding symlinks of \"\": no such file or directory")
	}
	if err == nil {
		err = s.conflicts(i)
	}
	if err == nil {
		err = s.attachVolumes(i)
	}
	if err == nil {
		err = s.startProxies(i, nil)
	}
	var shown incus.Instance
	if err == nil {
		shown = s.show(i, false)
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if s.OnStart != nil {
		if err := s.OnStart(shown); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, err = s.find(project, name); err != nil {
		return err
	}
	i.Status, i.StatusCode = incus.StatusRunning, 103
	i.pid++
	i.health = launcher.Health{}
	i.died = make(chan struct{})
	i.startedAt = time.Now().Format(time.RFC3339Nano)
	i.LastUsedAt = time.Now()
	i.Config["volatile.last_state.power"] = "RUNNING"
	s.assignAddresses(i)
	return nil
}

var sharedNetwork = regexp.MustCompile(`(?m)^lxc\.namespace\.share\.net = (.+)$`)

// checkParents returns an error if the parent of a network device is missing, or the instance whose network is shared. The caller holds the lock.
func (s *Server) checkParents(i *instance) error {
	if m := sharedNetwork.FindStringSubmatch(i.Config["raw.lxc"]); m != nil {
		lends := func(other *instance) bool {
			return other.Running() && strings.TrimPrefix(other.Project+"_"+other.Name, "default_") == m[1]
		}
		if !slices.ContainsFunc(s.sorted(), lends) {
			return fail(http.StatusInternalServerError, "Failed to inherit the network namespace of "+m[1])
		}
	}
	_, devices := s.expand(i)
	for name, device := range devices {
		if parent := device["parent"]; device["type"] == "nic" && parent != "" && parent != "eth0" && s.network(parent) == nil {
			return fail(http.StatusInternalServerError, fmt.Sprintf("Failed to start device %q: Parent device %q doesn't exist", name, parent))
		}
	}
	return nil
}

// assignAddresses assigns an IPv4 address to each network device whose network has a subnet. It uses the device's static
// address, otherwise the address last leased to its MAC address, otherwise the lowest free address. The caller holds the lock.
func (s *Server) assignAddresses(i *instance) {
	_, devices := s.expand(i)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		n := s.network(networkOf(device))
		if device["type"] != "nic" || n == nil || !n.subnet.IsValid() {
			continue
		}
		if n.Type == "ovn" {
			defer func() { i.Config["volatile."+name+".last_state.ip_addresses"] = i.addresses[name].String() }()
		}
		if static, err := netip.ParsePrefix(device["ipv4.address"]); err == nil { // Incus sets it without DHCP
			i.addresses[name] = static.Addr()
			continue
		}
		if static, err := netip.ParseAddr(device["ipv4.address"]); err == nil {
			i.addresses[name] = s.leaseStatic(n, i, name, static)
			continue
		}
		if hardwareAddress(i, name, device) == "" {
			i.Config["volatile."+name+".hwaddr"] = newHardwareAddress()
		}
		mac := strings.ToLower(hardwareAddress(i, name, device))
		n.release(i.Location, mac)
		address, leased := n.leases[mac]
		if !leased {
			address = s.freeAddress(n)
			n.leases[mac] = address
		}
		i.addresses[name] = address
	}
}

// freeAddress returns the lowest unused address of a network, from .100 on. The caller holds the lock.
func (s *Server) freeAddress(n *network) netip.Addr {
	taken := map[netip.Addr]bool{}
	for _, i := range s.instances {
		for _, address := range i.addresses {
			taken[address] = true
		}
		_, devices := s.expand(i) // addresses of stopped instances are reserved
		for _, device := range devices {
			if reserved, err := netip.ParseAddr(withoutPrefixLength(device["ipv4.address"])); err == nil {
				taken[reserved] = true
			}
		}
	}
	for listen := range n.forwards {
		taken[listen] = true
	}
	address := n.subnet.Masked().Addr()
	for range 100 {
		address = address.Next()
	}
	for taken[address] {
		address = address.Next()
	}
	return address
}

// stopInstance stops an instance. The instance keeps its addresses, as with a DHCP lease.
func (s *Server) stopInstance(project, name string, how incus.InstanceStatePut) error {
	s.mu.Lock()
	i, err := s.find(project, name)
	if err == nil && i.Status == incus.StatusStopped {
		err = fail(http.StatusBadRequest, "The instance is already stopped")
	}
	var shown incus.Instance
	if err == nil {
		shown = s.show(i, false)
	}
	s.mu.Unlock()
	if err != nil {
		return err
	}
	if s.OnStop != nil {
		if err := s.OnStop(shown, how); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i, err = s.find(project, name); err != nil {
		return err
	}
	i.Status, i.StatusCode = incus.StatusStopped, 102
	i.die()
	i.Config["volatile.last_state.power"] = "STOPPED"
	if i.Ephemeral {
		delete(s.instances, key{project, name})
	}
	return nil
}

// die kills the commands that run in an instance. The caller holds the server's lock.
func (i *instance) die() {
	if i.died != nil {
		close(i.died)
		i.died = nil
	}
}

func (s *Server) restartInstance(project, name string, how incus.InstanceStatePut) error {
	if err := s.stopInstance(project, name, how); err != nil {
		return err
	}
	return s.startInstance(project, name)
}

// setStatus changes the status of an instance. It returns an error if the instance doesn't have the expected old status.
func (s *Server) setStatus(project, name, from, to string, code int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.find(project, name)
	if err != nil {
		return err
	}
	if i.Status != from {
		return fail(http.StatusInternalServerError, "The instance is "+i.Status)
	}
	i.Status, i.StatusCode = to, code
	return nil
}
