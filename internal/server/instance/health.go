package instance

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file reads the state that the launcher reports from inside a container. The launcher is the provider's program that starts the container's
// software. Its watcher process runs the health checks, writes the result to a file, and marks the instance as Ready in Incus while they pass.

// IsWatched reports whether an instance runs a watcher. Instances that were created by earlier releases do not.
func IsWatched(config map[string]string) bool {
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.HasWatcher
}

// Health returns the result of the health checks that a running instance runs on itself. It sends a request only if the instance has a health check
// and is not marked as Ready.
func (c *Client) Health(ctx context.Context, raw incus.Instance) launcher.Health {
	switch {
	case !IsWatched(raw.Config):
		return launcher.Health{Status: launcher.Unknown}
	case len(launcher.ParseWatch(raw.Config[launcher.WatchKey]).Probes) == 0:
		return launcher.Health{Status: launcher.Unchecked}
	case raw.Status == incus.StatusReady:
		return launcher.Health{Status: launcher.Healthy}
	}

	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	var found launcher.Health
	text, _, _ := c.ReadFile(ctx, raw.Name, launcher.HealthFile) // after an error, the text is invalid
	isValid := json.Unmarshal([]byte(text), &found) == nil       // don't trust the file, because the service can write to it
	if !isValid || !slices.Contains([]launcher.Status{launcher.Starting, launcher.Healthy, launcher.Unhealthy}, found.Status) {
		return launcher.Health{Status: launcher.Unknown}
	}
	return found
}

// WaitsFor returns the launcher's message (the file launcher.WaitingFile) if a running instance is waiting for a device or a network share before it
// starts its program. Otherwise it returns "".
func (c *Client) WaitsFor(ctx context.Context, raw incus.Instance) (string, error) {
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	if mayWait := settings.AwaitsDevices || len(settings.Shares) > 0; !mayWait || raw.Status == incus.StatusReady {
		return "", nil
	}

	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	text, _, err := c.ReadFile(ctx, raw.Name, launcher.WaitingFile)
	if strings.HasPrefix(text, launcher.WaitsForDevice) || strings.HasPrefix(text, launcher.WaitsForShare) {
		return text, nil
	}
	return "", err
}
