package health

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

const (
	// imageTimeout is Docker's default for the timeout of a HEALTHCHECK.
	imageTimeout = 30 * time.Second
	// maxImagePorts keeps the tag short if an image exposes a range of ports.
	maxImagePorts = 64
)

// imageCheck is the health check that follows from an image. It is the value of app.KeyHealth, so that each instance is checked as its own image
// says, without a request to the registry. The zero value means that a running instance is healthy.
type imageCheck struct {
	Command []string      `json:"command,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"` // of the command, in nanoseconds
	Ports   []int         `json:"ports,omitempty"`   // without a command, the first is checked
	app.Timing
}

func checkOfImage(image *app.ImageConfig) imageCheck {
	if image == nil {
		return imageCheck{}
	}
	c := imageCheck{Ports: image.TCPPorts[:min(len(image.TCPPorts), maxImagePorts)]}
	if h := image.Health; h != nil && len(h.Command) > 0 {
		c.Command, c.Timeout = h.Command, cmp.Or(max(h.Timeout, 0), imageTimeout)
		c.Timing = h.Timing
	}
	return c
}

// checkOfInstance returns the check of an instance's image, or the zero value if the App has another check.
func checkOfInstance(kind renderer.Renderer, a renderer.App, i *inventory.Instance) imageCheck {
	var c imageCheck
	if !usesImage(kind, a) || a.IgnoresImageCheck || i == nil || json.Unmarshal([]byte(i.Config[app.KeyHealth]), &c) != nil {
		return imageCheck{}
	}
	return c
}

// usesImage reports whether the App takes its health check from the image. kind is nil in a destroy.
func usesImage(kind renderer.Renderer, a renderer.App) bool {
	return a.Health == nil && kind != nil && kind.Type().HealthFromImage
}

// health returns the check; nil if there is none.
func (c imageCheck) health() *renderer.Health {
	switch {
	case len(c.Command) > 0:
		return &renderer.Health{Exec: &renderer.ExecProbe{Command: c.Command}}
	case len(c.Ports) > 0:
		return &renderer.Health{TCP: &renderer.TCPProbe{Port: c.Ports[0]}}
	}
	return nil
}

// ImageTags returns the tags that record the health check of a new instance's image. It does so even if the App has its own check, because
// removing that check replaces no instance. If image is nil, the check comes from the old instance, provided that it has the same image.
func ImageTags(kind renderer.Renderer, image *app.ImageConfig, fingerprint string, old *inventory.Instance) map[string]string {
	c := checkOfImage(image)
	if image == nil && old != nil && old.Tags.Image == fingerprint {
		c = checkOfInstance(kind, renderer.App{}, old)
	}
	if !kind.Type().HealthFromImage || c.health() == nil {
		return nil
	}
	text, _ := json.Marshal(c) // can't fail for strings and numbers
	return map[string]string{app.KeyHealth: string(text)}
}

// ImagePorts returns the TCP ports of an instance's image, if the App has no health check that names a port.
func ImagePorts(kind renderer.Renderer, a renderer.App, i *inventory.Instance) []int {
	return checkOfInstance(kind, a, i).Ports
}

// ExposedPorts returns the TCP ports of an instance's image, whatever its check is.
func ExposedPorts(i *inventory.Instance) []int {
	var c imageCheck
	_ = json.Unmarshal([]byte(i.Config[app.KeyHealth]), &c) // the image may have none
	return c.Ports
}

// unchecked reports whether neither the App nor the instance's image has a health check.
func unchecked(kind renderer.Renderer, a renderer.App, i *inventory.Instance) bool {
	return excused(kind, a, i) || (usesImage(kind, a) && checkOfInstance(kind, a, i).health() == nil)
}

// Probe runs the health check of a running instance once: the user's, else that of the App type or of the instance's image.
func Probe(ctx context.Context, look renderer.Prober, kind renderer.Renderer, a renderer.App, i *inventory.Instance, timeout time.Duration) error {
	if excused(kind, a, i) {
		return nil
	}
	ctx, stop := renderer.WithCheckTimeout(ctx, timeoutOf(kind, a, i, timeout))
	defer stop()
	return probeTarget(ctx, look, kind, a, i, TargetOf(i))
}

// timeoutOf prefers the timeout of the image's check to the App's default.
func timeoutOf(kind renderer.Renderer, a renderer.App, i *inventory.Instance, ofApp time.Duration) time.Duration {
	if a.HealthTimeoutSet {
		return ofApp
	}
	return cmp.Or(checkOfInstance(kind, a, i).Timeout, ofApp)
}

func probeTarget(ctx context.Context, look renderer.Prober, kind renderer.Renderer, a renderer.App, i *inventory.Instance, t renderer.Target) error {
	c := checkOfInstance(kind, a, i)
	if c.health() == nil {
		return kind.Healthy(ctx, look, a, t)
	}
	if err := c.health().Probe(ctx, look, t); err != nil {
		return fmt.Errorf("%w. This check comes from the image; the argument health replaces it", err)
	}
	return nil
}

// UnreadCheck returns an error if a new instance would lose the check that its predecessor has from its image, only because the
// registry could not be read. fingerprint identifies the new image.
func UnreadCheck(kind renderer.Renderer, a renderer.App, fingerprint string, old *inventory.Instance) error {
	if checkOfInstance(kind, a, old).health() == nil || old.Tags.Image == fingerprint {
		return nil
	}
	return errors.New("the health check comes from the image, but the provider can't read the new image's configuration from its registry. " +
		"Without it, a broken version would not be rolled back. Apply again when the registry can be reached, or set health")
}

// RemovedCheck warns if the user removes the health check of an instance whose image has none to take its place.
func RemovedCheck(kind renderer.Renderer, was, a renderer.App, i *inventory.Instance) []inventory.Problem {
	if was.Health == nil || i == nil || !unchecked(kind, a, i) {
		return nil
	}
	return Update{Kind: kind, App: a}.Warnings()
}
