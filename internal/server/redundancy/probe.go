package redundancy

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Check is the health check of an instance that cannot run the check itself. It is stored as JSON in the tag app.KeyCheck, which other releases
// read too, so its JSON names must not change.
type Check struct {
	Probes      []launcher.Probe `json:"probes,omitempty"` // empty if the instance only has to be running
	Timeout     time.Duration    `json:"timeout,omitempty"`
	StartPeriod time.Duration    `json:"start_period,omitempty"`
}

// CheckOf returns the Check in an instance's configuration, or the zero value.
func CheckOf(config map[string]string) Check {
	var check Check
	if json.Unmarshal([]byte(config[app.KeyCheck]), &check) != nil {
		return Check{}
	}
	return check
}

// Text returns the value of app.KeyCheck.
func (c Check) Text() string {
	text, _ := json.Marshal(c) // can't fail for strings and numbers
	return string(text)
}

// Probe runs the health check from outside, for an instance that cannot check itself, such as an instance of a system image. The addresses of the
// instance must already have been read.
func (c Checker) Probe(ctx context.Context, i *inventory.Instance) launcher.Health {
	check := CheckOf(i.Config)
	if len(check.Probes) == 0 {
		return launcher.Health{Status: launcher.Unchecked}
	}
	if check.Timeout > 0 {
		var stop context.CancelFunc
		ctx, stop = renderer.WithCheckTimeout(ctx, check.Timeout)
		defer stop()
	}

	for _, p := range check.Probes {
		var incusErr *incus.Error
		switch err := healthOf(p).Probe(ctx, c.Prober, targetOf(i)); {
		case err == nil:
		// The probe did not reach the instance, or Incus failed. A command that doesn't exist is the instance's own fault.
		case errors.Is(err, renderer.ErrUnreachable), errors.As(err, &incusErr) && !errors.Is(err, incus.ErrCommandNotFound):
			return launcher.Health{Status: launcher.Unknown}
		case c.Clock.Now().Sub(i.LastStart) < max(check.StartPeriod, StartGracePeriod): // still in its grace period
			return launcher.Health{Status: launcher.Starting}
		default:
			return launcher.Health{Status: launcher.Unhealthy, Output: err.Error()}
		}
	}
	return launcher.Health{Status: launcher.Healthy}
}

// healthOf converts a stored probe into a health check that can be run from outside the instance.
func healthOf(p launcher.Probe) renderer.Health {
	switch {
	case p.Get != nil:
		get := renderer.HTTPProbe{Port: p.Get.Port, Path: p.Get.Target, Host: p.Get.Host, Status: p.Get.Status, Loopback: p.Get.Loopback}
		return renderer.Health{HTTP: &get}
	case p.TCPPort != 0:
		return renderer.Health{TCP: &renderer.TCPProbe{Port: p.TCPPort}}
	}
	return renderer.Health{Exec: &renderer.ExecProbe{Command: p.Command}}
}
