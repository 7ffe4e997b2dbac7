package monitor

import (
	"context"
	"errors"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/etcd"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/galera"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/redundancy"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// NewChecker returns the Checker with which a monitor checks database clusters, and instances that can't run their own health check. It reaches the
// instances only through the Incus API.
func NewChecker(server *incus.Client, clock retry.Clock) redundancy.Checker {
	types, _ := renderer.NewRegistry(postgres.Renderer{}, galera.Renderer{}, etcd.Renderer{}) // fails only if one of these database types has a bug

	// Never connect directly: on the monitor's own bridge, the same address may belong to a different instance.
	noRoute := func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("the monitor is not on the instance's network")
	}

	instances := &instance.Client{Incus: server, Clock: clock, Log: func(context.Context, string, map[string]any) {}}
	return redundancy.Checker{Types: types, Prober: &probe.Prober{Server: server, Direct: noRoute}, Machine: instances, Clock: clock}
}
