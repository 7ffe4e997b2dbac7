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

// This file chooses the build for a workload that is created on existing data, for example after a destroy that kept the volumes. The tag may have moved
// since the data was last used, and there is no running instance to roll back to.

// Inheritor is a workload that has no instances, and that starts on the data of earlier instances. Fill in the first group of fields, and then call Read
// and Choose.
type Inheritor struct {
	Last          plan.Build // the build that last ran on the data
	NeverPromoted bool       // Last was never promoted, so it is not a safe build to roll back to
	SameName      bool       // the configured image has the same name as the image of Last
	FollowsTag    bool       // follow_tag is set
	VersionArg    string     // the `version` argument
	Plan          plan.Plan  // only the fields Versions and Class are used

	// Read sets the remaining fields. LastInRegistry is the registry's description of Last, and Next is the build that the configured image name points to now.
	// A build that could not be read has no ContentHash.
	LastInRegistry, Next Build
	IsLastGone           bool // the registry no longer has Last
}

// Read fetches the last build from the registry, and the build that the image name points to now.
func (h *Inheritor) Read(ctx context.Context, e *rollout.Engine, kind renderer.Renderer, name string) {
	s, inRegistry := SourceOf(e, name, kind)
	if !inRegistry {
		h.SameName = false // there is no build to stay on, so Choose only checks whether the image can use the data
		return
	}

	// Without a digest, Refresh identifies the last build by its fingerprint, which works only if the tag still points to that build.
	var record Record
	const noDigest = ""
	_ = record.Refresh(ctx, s, noDigest, h.Last.Fingerprint) // after an error, Next stays empty
	h.Next = record.Latest
	h.LastInRegistry = record.Running
	if h.LastInRegistry.Digest != "" {
		return
	}

	// The tag doesn't point to the last build, or could not be read, so look that build up by its digest.
	h.IsLastGone = h.Last.Digest == "" // without a digest, it can't be fetched any more
	if !h.IsLastGone {
		var err error
		h.LastInRegistry, err = record.lookUpBuild(ctx, s, h.Last.Digest)
		h.IsLastGone = errors.Is(err, registry.ErrNotFound)
	}
}

// Choice is the build that an Inheritor starts with. The zero value means the build that the image name points to now.
type Choice struct {
	Digest     string // digest of the last build, if the workload stays on it
	HoldReason string // why the workload stays on the last build although the tag has moved
	Refusal    string // why the Inheritor must not start
}

// AwaitsRunningBuild is the value of Choice.HoldReason if the update is allowed, and is only postponed until the last build runs again.
const AwaitsRunningBuild = "an update needs a running build to roll back to. Apply again to update"

// Choose decides which build starts on the data, by the same rules as for an update. There is no old instance to roll back to, so it keeps the last
// build if there is any doubt.
func (h Inheritor) Choose() Choice {
	if !h.SameName { // the user has chosen another image, so the only question is whether it can use the data
		return Choice{Refusal: h.incompatibility()}
	}
	// If the tag could not be read (Next is empty), stay on the last build, provided that it still exists.
	if h.Next.Digest == "" && h.IsLastGone {
		return Choice{}
	}
	if h.Next.Digest == "" {
		return Choice{Digest: h.Last.Digest}
	}
	if h.Next.isSameImage(h.LastInRegistry) {
		return Choice{}
	}

	// The tag has moved. If the update rules object, stay on the last build, or refuse if that build is gone.
	objection := strings.TrimSuffix(h.asUpdate().HoldReason(), ".")
	if h.IsLastGone && objection != "" {
		const gone = "the registry no longer has the build that has last run on its data"
		return Choice{Refusal: fmt.Sprintf("%s, and the image is now %s: %s", gone, h.Next, objection)}
	}
	if objection != "" {
		return Choice{Digest: h.Last.Digest, HoldReason: objection}
	}

	// The update is allowed. With follow_tag, the next apply can make it as an ordinary update, which rolls back if it fails. So start the last build now,
	// unless that build is no safe rollback target, or the user has asked for the new one with the `version` argument.
	record := Record{Running: Build{Version: h.Last.Version}, Latest: h.Next}
	userAccepted := record.IsOtherVersion(h.VersionArg)
	canRollBack := !h.IsLastGone && !h.NeverPromoted
	if h.FollowsTag && canRollBack && !userAccepted {
		return Choice{Digest: h.Last.Digest, HoldReason: AwaitsRunningBuild}
	}
	return Choice{}
}

// Warning tells the user why the image with the given name starts with its last build instead of the latest one.
func (h Inheritor) Warning(name, why string) app.Warning {
	return app.Warningf(app.HeldTitle, "%q starts as %s, which has last run on the data. It is not updated to %s: %s.",
		name, h.LastInRegistry, h.Next, why)
}

// asUpdate describes the step from the last build to the next one as an Update, so that the update rules can be applied.
func (h Inheritor) asUpdate() Update {
	p := plan.Plan{Versions: h.Plan.Versions, Class: h.Plan.Class, To: h.VersionArg}
	return Update{
		From: cmp.Or(h.LastInRegistry.Version, h.Last.Version), To: h.Next.Version, TagHasVersion: h.VersionArg != "", HasData: true, Plan: p, OldImagePlan: p,
		Database: h.LastInRegistry.DatabaseOrZero(), NextDatabase: h.Next.DatabaseOrZero(), VersionArg: h.VersionArg,
	}
}

// incompatibility returns the reason why a different image that the user has configured can't use the data, or "" if it can.
func (h Inheritor) incompatibility() string {
	u := h.asUpdate()
	to := cmp.Or(h.VersionArg, u.To)
	step := version.CheckStep(u.Plan.Versions, u.From, to)
	if !step.Allowed {
		return fmt.Sprintf("its data is from version %s, and can't be used by version %s: %s", u.From, to, strings.TrimSuffix(step.Refusal(), "."))
	}
	if step.Upgrade {
		return fmt.Sprintf("its data is from version %s, and needs a major upgrade for version %s. First apply with version %[1]s, then change it", u.From, to)
	}
	if u.Plan.Versions != nil { // the App type has a version policy, which takes precedence over the generic database rules
		return ""
	}
	return u.Database.Refusal(u.NextDatabase, h.VersionArg, fmt.Sprintf("`version` to %q", u.NextDatabase.Version))
}
