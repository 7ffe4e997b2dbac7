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

// This file derives a health check from an image, for Apps that configure none: the image's HEALTHCHECK command, or else a TCP probe of its first
// exposed port. That port is only a guess, because the software may not use it. An instance that has been promoted without ever listening on the port is
// exempt from the probe from then on (isExemptFromGuess).

const (
	// imageTimeout is Docker's default for the timeout of a HEALTHCHECK.
	imageTimeout = 30 * time.Second
	// maxImagePorts keeps the tag short if an image exposes a range of ports.
	maxImagePorts = 64
)

// imageCheck is the health check that is derived from an image. It is stored as JSON in the instance's app.KeyHealth tag, so that each instance is
// checked according to its own image, without a request to the registry. The zero value means that a running instance counts as healthy.
type imageCheck struct {
	Command []string      `json:"command,omitempty"`
	Timeout time.Duration `json:"timeout,omitempty"` // timeout of the command, in nanoseconds
	Ports   []int         `json:"ports,omitempty"`   // exposed TCP ports; the first one is probed if there is no command
	app.Timing
}

// checkFromImage derives the check from an image's configuration, which may be nil.
func checkFromImage(image *app.ImageConfig) imageCheck {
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

// storedImageCheck returns the image check from an instance's tag. It returns the zero value if there is none, or if the App doesn't use it.
func storedImageCheck(kind renderer.Renderer, a renderer.App, i *inventory.Instance) imageCheck {
	var c imageCheck
	applies := takesCheckFromImage(kind, a) && !a.IgnoresImageCheck && i != nil
	if !applies || json.Unmarshal([]byte(i.Config[app.KeyHealth]), &c) != nil {
		return imageCheck{}
	}
	return c
}

// takesCheckFromImage reports whether the App takes its health check from the image. kind, the App type, is nil during a destroy.
func takesCheckFromImage(kind renderer.Renderer, a renderer.App) bool {
	return a.Health == nil && kind != nil && kind.Type().HealthFromImage
}

// asHealth converts the check to a renderer.Health. It returns nil if the image provides no check.
func (c imageCheck) asHealth() *renderer.Health {
	switch {
	case len(c.Command) > 0:
		return &renderer.Health{Exec: &renderer.ExecProbe{Command: c.Command}}
	case len(c.Ports) > 0:
		return &renderer.Health{TCP: &renderer.TCPProbe{Port: c.Ports[0]}}
	}
	return nil
}

// ImageTags returns the tags that record the image's health check on a new instance. The check is recorded even if the App has its own, because the user
// can remove the App's check later without replacing the instance. If the image's configuration is unknown (nil), the check is copied from the old
// instance, provided that it has the same image.
func ImageTags(kind renderer.Renderer, image *app.ImageConfig, fingerprint string, old *inventory.Instance) map[string]string {
	c := checkFromImage(image)
	if image == nil && old != nil && old.Tags.Image == fingerprint {
		c = storedImageCheck(kind, renderer.App{}, old) // an empty App has no check of its own that would hide the image's
	}
	if !kind.Type().HealthFromImage || c.asHealth() == nil {
		return nil
	}
	text, _ := json.Marshal(c) // can't fail for strings and numbers
	return map[string]string{app.KeyHealth: string(text)}
}

// ImagePorts returns the TCP ports that an instance's image exposes, but only if the App takes its health check from the image.
func ImagePorts(kind renderer.Renderer, a renderer.App, i *inventory.Instance) []int {
	return storedImageCheck(kind, a, i).Ports
}

// ExposedPorts returns the TCP ports that an instance's image exposes, regardless of the App's health check.
func ExposedPorts(i *inventory.Instance) []int {
	var c imageCheck
	_ = json.Unmarshal([]byte(i.Config[app.KeyHealth]), &c) // the tag is missing if the image provides no check
	return c.Ports
}

// hasNoCheck reports whether an instance has no effective health check: neither the App nor the image provides one, or the instance is exempt
// from the probe of its guessed port.
func hasNoCheck(kind renderer.Renderer, a renderer.App, i *inventory.Instance) bool {
	return isExemptFromGuess(kind, a, i) || (takesCheckFromImage(kind, a) && storedImageCheck(kind, a, i).asHealth() == nil)
}

// Probe runs the health check of a running instance once. It uses the user's check if there is one, and otherwise the check of the App type or of the
// instance's image.
func Probe(ctx context.Context, prober renderer.Prober, kind renderer.Renderer, a renderer.App, i *inventory.Instance, timeout time.Duration) error {
	if isExemptFromGuess(kind, a, i) {
		return nil
	}
	ctx, stop := renderer.WithCheckTimeout(ctx, checkTimeout(kind, a, i, timeout))
	defer stop()
	return probeTarget(ctx, prober, kind, a, i, TargetOf(i))
}

// checkTimeout returns the timeout of one check. appTimeout is either the user's setting, which takes precedence over the image's timeout, or a default,
// which applies only if the image has none.
func checkTimeout(kind renderer.Renderer, a renderer.App, i *inventory.Instance, appTimeout time.Duration) time.Duration {
	if a.HealthTimeoutSet {
		return appTimeout
	}
	return cmp.Or(storedImageCheck(kind, a, i).Timeout, appTimeout)
}

// probeTarget runs the image's check against t if that check applies, and otherwise lets the App type run the check.
func probeTarget(ctx context.Context, prober renderer.Prober, kind renderer.Renderer, a renderer.App, i *inventory.Instance, t renderer.Target) error {
	c := storedImageCheck(kind, a, i)
	if c.asHealth() == nil {
		return kind.Healthy(ctx, prober, a, t)
	}
	if err := c.asHealth().Probe(ctx, prober, t); err != nil {
		return fmt.Errorf("%w. This check comes from the image; the argument health replaces it", err)
	}
	return nil
}

// UnreadCheck is for a new image whose configuration could not be read from the registry. It returns an error if the old instance takes its health check
// from its image, because the new instance would silently have no check. fingerprint identifies the new image.
func UnreadCheck(kind renderer.Renderer, a renderer.App, fingerprint string, old *inventory.Instance) error {
	if storedImageCheck(kind, a, old).asHealth() == nil || old.Tags.Image == fingerprint {
		return nil
	}
	return errors.New("the health check comes from the image, but the provider can't read the new image's configuration from its registry. " +
		"Without it, a broken version would not be rolled back. Apply again when the registry can be reached, or set health")
}

// RemovedCheck warns if the user removes an App's health check and the instance's image has no check to take its place. previous is the App's
// configuration before the change.
func RemovedCheck(kind renderer.Renderer, previous, a renderer.App, i *inventory.Instance) []inventory.Problem {
	if previous.Health == nil || i == nil || !hasNoCheck(kind, a, i) {
		return nil
	}
	return Update{Kind: kind, App: a}.Warnings() // without an Image, this yields the warning that no check is known
}
