package connection

import (
	"maps"
	"slices"
)

// TakeEndpoints records the endpoints that an App plans to use, such as "tcp://203.0.113.7:80", to detect conflicts within one Terraform configuration. If
// another App has already claimed one of them, it returns the name of that App and the endpoint. Otherwise both results are empty.
func (c *Claims) TakeEndpoints(app string, endpoints []string) (rival, endpoint string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.endpoints == nil {
		c.endpoints = map[string][]string{}
	}
	c.endpoints[app] = endpoints

	for _, name := range slices.Sorted(maps.Keys(c.endpoints)) {
		for _, wanted := range endpoints {
			if name != app && slices.Contains(c.endpoints[name], wanted) {
				return name, wanted
			}
		}
	}
	return "", ""
}
