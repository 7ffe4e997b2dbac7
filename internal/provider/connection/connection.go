package connection

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Connection has the clients of a configured provider. It is empty if the provider's configuration has unknown values, for example in a plan that
// also creates the server. Resources are then planned without the server.
type Connection struct {
	Client *incus.Client
	Engine *rollout.Engine
	// Reader is the read-only engine for refreshes and plans. It caches responses for a short time, see incus.Client.Cached.
	Reader  *rollout.Engine
	Types   *renderer.Registry
	Project string
	Remotes map[string]plan.ImageRemote
	// ManagerGroup is the cluster group whose only node is the manager node.
	ManagerGroup string
	// Drained is the argument drain_nodes.
	Drained []string
	// Claims records which nodes this configuration's per-node Apps use.
	Claims *Claims
	Names  Names
	// ChecksHealth makes each plan run the health checks, and RepeatsNotes makes it repeat what it says once.
	ChecksHealth, RepeatsNotes bool
	// DescribesUpdates is the value of app.DescribeVariable.
	DescribesUpdates bool

	gauged       sync.Map // the pools that FullPools has read
	drainChecked atomic.Bool
}

// ProjectOr returns the provider's project. If the provider's configuration is unknown, it returns the project in id
// ("<project>/<name>").
func (c *Connection) ProjectOr(id string) string {
	if c.Known() {
		return c.Project
	}
	project, _, _ := strings.Cut(id, "/")
	return project
}

// CheckProject returns an error if the resource is not in the provider's project. The noun, such as "App", is used in the message.
func (c *Connection) CheckProject(noun, id string) diag.Diagnostics {
	project, name, ok := strings.Cut(id, "/")
	if !ok || !c.Known() || project == c.Project {
		return nil
	}
	return diag.Diagnostics{diag.NewErrorDiagnostic(noun+" is in another project", fmt.Sprintf("%s %q is in project %q, but the provider uses project %q. "+
		"Change project in the provider configuration, or use a second provider configuration for this resource. To move the resource to another project, destroy it in the old project first.", noun, name, project, c.Project))}
}

// Known reports whether the provider's configuration is known.
func (c *Connection) Known() bool { return c != nil && c.Client != nil }

// Of extracts the connection from the framework's provider data. It returns nil until the provider is configured.
func Of(providerData any) (*Connection, diag.Diagnostics) {
	if providerData == nil {
		return nil, nil
	}
	c, ok := providerData.(*Connection)
	if !ok {
		return nil, diag.Diagnostics{diag.NewErrorDiagnostic("Internal error", fmt.Sprintf("The provider data is %T instead of a connection. Please report this as a bug.", providerData))}
	}
	return c, nil
}

// NotKnown returns an error saying that an action is impossible because the provider's configuration is still unknown.
func NotKnown(attempted string) diag.Diagnostic {
	return diag.NewErrorDiagnostic("Provider configuration is not known yet",
		fmt.Sprintf("Can't %s: some values in the provider configuration are known only after apply. First create the resources that provide these values, for example with -target.", attempted))
}

// Mode returns the server's mode: standalone or cluster.
func (c *Connection) Mode(ctx context.Context) (fleet.Mode, error) {
	server, err := c.Client.GetServer(ctx)
	if err != nil {
		return "", err
	}
	return fleet.ModeOf(server), nil
}
