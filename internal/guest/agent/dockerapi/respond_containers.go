package dockerapi

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
)

// This file builds the responses to GET /containers/json (`docker ps`) and GET /containers/{id}/json (`docker inspect`).

// containerFilters implements the filters that the container list supports.
var containerFilters = filterSet[entry]{
	"id": func(e entry, value string) bool { return strings.HasPrefix(e.id, value) },
	"name": func(e entry, value string) bool {
		return matchesPattern(e.name, value) || matchesPattern("/"+e.name, value)
	},
	"label":    func(e entry, value string) bool { return hasLabel(e.labels, value) },
	"status":   func(e entry, value string) bool { return string(e.state) == value },
	"health":   func(e entry, value string) bool { return string(cmp.Or(e.health, container.NoHealthcheck)) == value },
	"ancestor": func(e entry, value string) bool { return e.hasImage(value) },
	"network": func(e entry, value string) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(e.networks)), func(name string) bool { return matchesNetwork(name, value) })
	},
}

// listContainers answers GET /containers/json. As in Docker, a status filter or a limit also includes the stopped containers.
func (list *containerList) listContainers(r *http.Request) ([]container.Summary, error) {
	wanted, err := containerFilters.parse(r)
	if err != nil {
		return nil, err
	}
	limit, _ := strconv.Atoi(r.URL.Query().Get("limit")) // a missing or invalid limit means no limit
	withStopped := queryBool(r, "all") || len(wanted["status"]) > 0 || limit > 0

	all := []container.Summary{}
	for _, e := range list.sorted() {
		isFull := limit > 0 && len(all) == limit
		if (withStopped || e.isUp()) && !isFull && containerFilters.matchAll(e, wanted) {
			all = append(all, e.summary())
		}
	}
	return all, nil
}

// summary returns the container as an element of the container list.
func (e entry) summary() container.Summary {
	s := container.Summary{
		ID: e.id, Names: []string{"/" + e.name}, Image: e.image, ImageID: e.imageID, Created: e.created.Unix(),
		Labels: e.labels, State: e.state, Status: e.statusText(), Ports: []container.PortSummary{}, Mounts: []container.MountPoint{},
		NetworkSettings: &container.NetworkSettingsSummary{Networks: e.endpoints()},
	}
	s.HostConfig.NetworkMode = e.networkMode()

	ports := e.openPorts()
	// A port appears once for each binding, or once without a public port if it is not published.
	for _, port := range slices.SortedFunc(maps.Keys(ports), comparePorts) {
		summary := container.PortSummary{PrivatePort: port.Num(), Type: string(port.Proto())}
		if len(ports[port]) == 0 {
			s.Ports = append(s.Ports, summary)
		}
		for _, binding := range ports[port] {
			public, _ := strconv.ParseUint(binding.HostPort, 10, 16)
			summary.IP = binding.HostIP
			summary.PublicPort = uint16(public)
			s.Ports = append(s.Ports, summary)
		}
	}
	return s
}

func comparePorts(a, b network.Port) int {
	return cmp.Or(cmp.Compare(a.Num(), b.Num()), cmp.Compare(a.Proto(), b.Proto()))
}

// statusText returns the STATUS column of `docker ps`. Unlike Docker's, it has no exit code, because Incus doesn't list that.
func (e entry) statusText() string {
	up := "Up " + units.HumanDuration(time.Since(e.started))
	switch {
	case e.state == container.StateCreated:
		return "Created"
	case e.state == container.StateExited:
		return "Exited"
	case e.state == container.StateRestarting:
		return "Restarting"
	case e.state == container.StatePaused:
		return up + " (Paused)"
	case e.health == container.Starting:
		return up + " (health: starting)"
	case e.health != "":
		return fmt.Sprintf("%s (%s)", up, e.health)
	}
	return up
}

// openPorts returns the container's ports, or none if it is not running, as Docker does.
func (e entry) openPorts() network.PortMap {
	if !e.isUp() {
		return network.PortMap{}
	}
	return e.ports
}

// networkMode returns the value of Docker's HostConfig.NetworkMode.
func (e entry) networkMode() string {
	switch {
	case e.networkOwnerID != "": // it has joined the network of another container
		return "container:" + e.networkOwnerID
	case len(e.networks) == 0:
		return "none"
	}
	return slices.Min(slices.Collect(maps.Keys(e.networks)))
}

// endpoints returns the container's settings for each of its networks. The address is the same in all of them, because one Incus bridge implements
// all Compose networks of a service.
func (e entry) endpoints() map[string]*network.EndpointSettings {
	all := map[string]*network.EndpointSettings{}
	for name, aliases := range e.networks {
		all[name] = &network.EndpointSettings{NetworkID: digestOf(name), IPAddress: e.address, Aliases: aliases, DNSNames: aliases}
	}
	return all
}

// requestedContainer returns the container that the request's path names, or a 404 error.
func (list *containerList) requestedContainer(r *http.Request) (entry, error) {
	e, found := list.find(r.PathValue("id"))
	if !found {
		return e, httpError{http.StatusNotFound, fmt.Sprintf("No such container: %.100s", r.PathValue("id"))}
	}
	return e, nil
}

// inspectContainer answers GET /containers/{id}/json. The environment, the arguments and the mounts are always empty.
func (list *containerList) inspectContainer(r *http.Request) (container.InspectResponse, error) {
	e, err := list.requestedContainer(r)
	if err != nil {
		return container.InspectResponse{}, err
	}

	state := &container.State{
		Status: e.state, Running: e.isUp(), Paused: e.state == container.StatePaused, Restarting: e.state == container.StateRestarting,
		StartedAt: timeText(e.started), FinishedAt: timeText(time.Time{}),
	}
	if e.health != "" {
		state.Health = &container.Health{Status: e.health, Log: []*container.HealthcheckResult{}}
	}

	exposed := network.PortSet{}
	published := network.PortMap{}
	for port, bindings := range e.ports {
		exposed[port] = struct{}{}
		if len(bindings) > 0 {
			published[port] = bindings
		}
	}

	return container.InspectResponse{
		ID: e.id, Name: "/" + e.name, Created: timeText(e.created), Image: e.imageID, Platform: "linux", State: state,
		Args: []string{}, Mounts: []container.MountPoint{},
		Config:          &container.Config{Hostname: e.hostname, Image: e.image, Labels: e.labels, ExposedPorts: exposed, Env: []string{}},
		HostConfig:      &container.HostConfig{NetworkMode: container.NetworkMode(e.networkMode()), PortBindings: published},
		NetworkSettings: &container.NetworkSettings{Ports: e.openPorts(), Networks: e.endpoints()},
	}, nil
}

func timeText(at time.Time) string { return at.UTC().Format(time.RFC3339Nano) }
