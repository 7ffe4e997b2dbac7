package instance

import (
	"context"
	"fmt"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// runHooks runs the lifecycle hooks of one kind, such as launcher.PreStop, in a running instance, and stops at the first failure. As in Compose, no
// hooks run when the server itself restarts an instance.
func (c *Client) runHooks(ctx context.Context, raw *incus.Instance, kind string) error {
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()

	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	process := renderer.ProcessOf(raw.Config)
	for n := range settings.Hooks(kind) {
		// The launcher, the provider's program in the container, has the hooks in its settings, and runs the one with the given index.
		command := []string{launcher.Path, kind, strconv.Itoa(n)}
		result, err := c.Exec(ctx, raw.Name, incus.ExecPost{Command: command, User: process.UID, Group: process.GID, Cwd: process.Dir})
		if err == nil && result.ExitCode != 0 {
			err = fmt.Errorf("exit code %d\n%s", result.ExitCode, Excerpt(ctx, raw.Name, string(result.Stdout)+string(result.Stderr)))
		}
		if err != nil {
			return fmt.Errorf("%s hook %d of %s failed: %w", kind, n+1, raw.Name, err)
		}
	}
	return nil
}
