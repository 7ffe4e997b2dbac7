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

// IsWatched reports whether the launcher of an instance has a watcher. That of an earlier release has none.
func IsWatched(config map[string]string) bool {
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.Watched
}

// Health returns what a running instance has found out about itself. It sends a request only if the instance has a check, and has not told
// Incus that it passes.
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
	text, _, _ := c.ReadFile(ctx, raw.Name, launcher.HealthFile)
	isValid := json.Unmarshal([]byte(text), &found) == nil // the service can write to the file
	if !isValid || !slices.Contains([]launcher.Status{launcher.Starting, launcher.Healthy, launcher.Unhealthy}, found.Status) {
		return launcher.Health{Status: launcher.Unknown}
	}
	return found
}

// WaitsFor returns the device or the share for which a running instance holds its program back, as launcher.Waiting has it; empty for none.
func (c *Client) WaitsFor(ctx context.Context, raw incus.Instance) (string, error) {
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	if mayWait := settings.AwaitsDevices || len(settings.Shares) > 0; !mayWait || raw.Status == incus.StatusReady {
		return "", nil
	}

	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	text, _, err := c.ReadFile(ctx, raw.Name, launcher.Waiting)
	if strings.HasPrefix(text, launcher.WaitsForDevice) || strings.HasPrefix(text, launcher.WaitsForShare) {
		return text, nil
	}
	return "", err
}
