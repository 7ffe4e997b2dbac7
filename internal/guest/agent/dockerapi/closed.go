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

// CheckClosed fails if a client of the socket can still learn the address of a replica, which is written as APP/REPLICA. It runs in a process
// of its own, so it asks the running agent through dial.
func (a *Agent) CheckClosed(ctx context.Context, replicas []string, dial func(ctx context.Context, network, address string) (net.Conn, error)) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker/containers/json", http.NoBody)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: writeLimit}
	answer, err := client.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()

	var running []container.Summary
	if err := json.NewDecoder(answer.Body).Decode(&running); err != nil {
		return err
	}
	for _, replica := range replicas {
		name, key, _ := strings.Cut(replica, "/")
		id := idOf(a.settings.Project, name, key)
		if slices.ContainsFunc(running, func(c container.Summary) bool { return c.ID == id && isReachable(c) }) {
			return fmt.Errorf("it still lists the address of %s", name)
		}
	}
	return nil
}

func isReachable(c container.Summary) bool {
	for _, endpoint := range c.NetworkSettings.Networks {
		if endpoint.IPAddress != closedAddress {
			return true
		}
	}
	return strings.HasPrefix(c.HostConfig.NetworkMode, "container:")
}
