package rollout

import (
	"context"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/work"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/nftables"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Incus is the part of Incus's API that the engine uses.
type Incus interface {
	image.Incus
	inventory.Incus
	logs.Incus
	instance.Incus
	volume.Incus
	health.Instances
	network.Incus
	nftables.Incus
	traffic.Incus
	publish.Incus
	traffic.Networks
	traffic.Uplinks
	work.Files
	// Guard returns a client that calls check before each write, and doesn't write if check returns an error.
	Guard(check func(context.Context) error) *incus.Client
	CopyInstanceFiles(ctx context.Context, source, target string, paths map[string]string) error
	DialExec(ctx context.Context, name string, post incus.ExecPost, ready func(said string) bool) (net.Conn, error)
	CheckNetworkInterface(ctx context.Context, name string) error
	GetProject(ctx context.Context, name string) (*incus.Project, error)
	GetProjectState(ctx context.Context, name string) (*incus.ProjectState, error)
	GetImageContainerConfig(ctx context.Context, fingerprint string) (map[string]string, error)
}
