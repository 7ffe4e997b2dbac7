package connection

import (
	"maps"
	"slices"
)

// TakeEndpoints claims the endpoints of an App. If another App has claimed one of them, TakeEndpoints returns that App and the endpoint.
func (c *Claims) TakeEndpoints(app string, endpoints []string) (rival, endpoint string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.endpoints == nil {
		c.endpoints = map[string][]string{}
	}
	c.endpoints[app] = endpoints
	for _, name := range slices.Sorted(maps.Keys(c.endpoints)) {
		for _, one := range endpoints {
			if name != app && slices.Contains(c.endpoints[name], one) {
				return name, one
			}
		}
	}
	return "", ""
}
