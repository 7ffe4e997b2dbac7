package rollout

import (
	"context"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// newPublisher returns the Publisher of one apply. staying has the key of each replica that the App has afterwards.
func (s *scope) newPublisher(seen inventory.App, ports []app.Published, staying map[string]string) *publish.Publisher {
	env := publish.Env{Incus: s.Incus, Instances: s.instances, Reader: s.reader(), Log: s.log}
	return publish.New(env, seen, ports, func(key string) bool { return staying[key] != "" })
}

// tryPorts refuses ports that a process of the server has, before any instance is changed.
func (s *scope) tryPorts(ctx context.Context) error {
	if err := s.router.TryPorts(ctx); err != nil {
		return s.unchanged(nil, "publish the ports", err)
	}
	return nil
}
