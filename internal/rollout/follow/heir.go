package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Inheritor is a workload without instances that starts on the data of earlier ones.
type Inheritor struct {
	Last     plan.Build // what has last run on the data
	Tried    bool       // Last was never promoted, so it is no build to roll back to
	SameName bool       // its image has the name that Last had
	Follows  bool       // it follows its tag
	Written  string     // the argument "version"
	Plan     plan.Plan  // only Versions and Class count

	// Set by Read. A build that could not be read has no Content.
	Before, Next Build
	Gone         bool // the registry no longer has Last
}

// Read asks the registry about the last build, and about the build to which the name of an image refers now.
func (h *Inheritor) Read(ctx context.Context, e *rollout.Engine, kind renderer.Renderer, name string) {
	s, inRegistry := SourceOf(e, name, kind)
	if !inRegistry {
		h.SameName = false
		return
	}

	var record Record
	_ = record.Refresh(ctx, s, "", h.Last.Fingerprint) // Next stays empty
	h.Next = record.Latest
	h.Before = record.Present
	if h.Before.Digest != "" {
		return
	}

	h.Gone = h.Last.Digest == ""
	if !h.Gone {
		var err error
		h.Before, err = record.build(ctx, s, h.Last.Digest)
		h.Gone = errors.Is(err, registry.ErrNotFound)
	}
}

// Choice is the build with which a Inheritor starts. The zero value is the build that its image's name refers to.
type Choice struct {
	Digest  string // the last build, if it stays
	Held    string // why it stays although the tag has moved
	Refusal string // why the Inheritor must not start
}

// AwaitsRunningBuild is Choice.Held for an update that the rules allow.
const AwaitsRunningBuild = "an update needs a running build to roll back to. Apply again to update"

// Choose applies the rules of an update to a start. A start has no old instance to roll back to, so the last build stays if there is any doubt.
func (h Inheritor) Choose() Choice {
	if !h.SameName {
		return Choice{Refusal: h.refusal()}
	}
	if h.Next.Digest == "" && h.Gone {
		return Choice{}
	}
	if h.Next.Digest == "" {
		return Choice{Digest: h.Last.Digest}
	}
	if h.Next.is(h.Before) {
		return Choice{}
	}

	objection := strings.TrimSuffix(h.update().HoldReason(), ".")
	if h.Gone && objection != "" {
		const gone = "the registry no longer has the build that has last run on its data"
		return Choice{Refusal: fmt.Sprintf("%s, and the image is now %s: %s", gone, h.Next, objection)}
	}
	if objection != "" {
		return Choice{Digest: h.Last.Digest, Held: objection}
	}

	record := Record{Present: Build{Version: h.Last.Version}, Latest: h.Next}
	asked := record.Awaits(h.Written)
	canRollBack := !h.Gone && !h.Tried
	if h.Follows && canRollBack && !asked {
		return Choice{Digest: h.Last.Digest, Held: AwaitsRunningBuild}
	}
	return Choice{}
}

// Warning tells the user that an image is held back.
func (h Inheritor) Warning(name, why string) app.Warning {
	return app.Warningf(app.HeldTitle, "%q starts as %s, which has last run on the data. It is not updated to %s: %s.",
		name, h.Before, h.Next, why)
}

func (h Inheritor) update() Update {
	p := plan.Plan{Versions: h.Plan.Versions, Class: h.Plan.Class, To: h.Written}
	return Update{
		From: cmp.Or(h.Before.Version, h.Last.Version), To: h.Next.Version, Tagged: h.Written != "", Data: true, Plan: p, Without: p,
		Database: h.Before.Contains(), NextDatabase: h.Next.Contains(), Written: h.Written,
	}
}

// refusal returns why an image that the user has chosen can't use the data.
func (h Inheritor) refusal() string {
	u := h.update()
	to := cmp.Or(h.Written, u.To)
	step := version.CheckStep(u.Plan.Versions, u.From, to)
	if !step.Allowed {
		return fmt.Sprintf("its data is from version %s, and can't be used by version %s: %s", u.From, to, strings.TrimSuffix(step.Refusal(), "."))
	}
	if step.Upgrade {
		return fmt.Sprintf("its data is from version %s, and needs a major upgrade for version %s. First apply with version %[1]s, then change it", u.From, to)
	}
	if u.Plan.Versions != nil { // an App type with a policy knows better
		return ""
	}
	return u.Database.Refusal(u.NextDatabase, h.Written, fmt.Sprintf("`version` to %q", u.NextDatabase.Version))
}
