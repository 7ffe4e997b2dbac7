package dockerapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
)

// During some updates, the provider closes a service: the service stays listed with its labels, but with a dummy address (closedAddress) instead
// of its real one, so that a reverse proxy can't reach it. This file lets the provider confirm that the closing has taken effect.

// CheckClosed returns an error if a client of the socket can still learn the address of any of the replicas, each written as APP/REPLICA. It runs in
// a separate process from the server, so it queries the socket like any client, using dial.
func (a *Agent) CheckClosed(ctx context.Context, replicas []string, dial func(ctx context.Context, network, address string) (net.Conn, error)) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker/containers/json", http.NoBody)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: writeTimeout}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	var running []container.Summary
	if err := json.NewDecoder(response.Body).Decode(&running); err != nil {
		return err
	}
	for _, replica := range replicas {
		name, key, _ := strings.Cut(replica, "/")
		id := containerID(a.settings.Project, name, key)
		if slices.ContainsFunc(running, func(c container.Summary) bool { return c.ID == id && isReachable(c) }) {
			return fmt.Errorf("it still lists the address of %s", name)
		}
	}
	return nil
}

// isReachable reports whether a container has a real address, or shares the network of another container.
func isReachable(c container.Summary) bool {
	for _, endpoint := range c.NetworkSettings.Networks {
		if endpoint.IPAddress != closedAddress {
			return true
		}
	}
	return strings.HasPrefix(c.HostConfig.NetworkMode, "container:")
}
