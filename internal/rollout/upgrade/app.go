package upgrade

import (
	"context"
	"errors"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/members"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Incus is the part of Incus's API that an upgrade uses directly.
type Incus interface {
	mount.Incus
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	CopyInstanceFiles(ctx context.Context, source, target string, paths map[string]string) error
	DialExec(ctx context.Context, name string, post incus.ExecPost, ready func(said string) bool) (net.Conn, error)
}

// App holds the state and the clients for upgrading one App during one apply. The App's type must implement renderer.Upgrader.
type App struct {
	// Cluster manages the App's replicas. It provides the desired state (Want), the observed state (Seen), the plan and most clients.
	*members.Cluster
	Upgrader      renderer.Upgrader
	Incus         Incus
	Site          site.Site
	RestorePoints *restore.Store // the App's restore points
	// Restart starts an instance of the old version, and waits until the App type finds it healthy.
	Restart func(context.Context, *inventory.Instance) (*inventory.Instance, error)
}

// setRole tags an instance with its role in the upgrade, or removes the tag if role is empty. It also removes the tag of tagStopping.
func (a *App) setRole(ctx context.Context, i *inventory.Instance, role app.UpgradeRole) error {
	return a.Instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyUpgrade: string(role), app.KeyStopping: ""})
}

// tagStopping sets app.KeyStopping, or removes it if value is empty. The tag records that a stop may be in progress, which Incus completes even if
// the apply is killed.
func (a *App) tagStopping(ctx context.Context, i *inventory.Instance, value string) error {
	return a.Instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyStopping: value})
}

// errorWithOutput returns the error message, including the output of the failed command, if any.
func errorWithOutput(err error) string {
	var failed *renderer.OutputError
	if errors.As(err, &failed) {
		return err.Error() + ": " + failed.Output
	}
	return err.Error()
}
