package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Moved reports whether the tag refers to another image than the build that the workload runs.
func (r *Record) Moved(present Build) bool { return r.Latest.Digest != "" && !r.Latest.is(present) }

// RolledBack reports whether the tag refers to the build that was rolled back.
func (r *Record) RolledBack() bool { return r.Rejected != nil && r.Latest.is(r.Rejected.Build) }

// Update is an update that a moved tag calls for.
type Update struct {
	From, To string    // the versions in the images; empty if unknown
	Tagged   bool      // the tag contains a version
	Asked    bool      // the user has changed the argument "version"
	Data     bool      // the workload has data
	Plan     plan.Plan // with the new image
	Without  plan.Plan // with the present image
	// Database is what the present image contains, and NextDatabase what the new one does.
	Database, NextDatabase version.Database
	Written                string // the argument "version"
}

// Objection returns why the update must wait for the user, and what the user can do. It returns "" if the update may run unattended.
//
// Plans know only the version in the tag or in the argument "version". A user accepts a major version by setting that argument.
func (u Update) Objection() string {
	p := u.Plan
	from := cmp.Or(u.From, p.From)
	step := version.CheckStep(p.Versions, from, u.To)
	upgrades := p.Strategy == plan.MajorUpgrade
	accepted := p.To != "" && version.SameMajor(p.Versions, p.To, u.To)
	accept := fmt.Sprintf("To update, read the release notes and set `version` to %q, or put that version into `image`", u.To)
	converts := u.Database.Refusal(u.NextDatabase, u.Written, fmt.Sprintf("`version` to %q", u.NextDatabase.Version))
	switch {
	case u.Asked && accepted && p.Strategy == plan.Refused:
		return "" // the plan fails, as for any other change that the user has made
	case !step.Allowed:
		return step.Refusal()
	case u.Data && p.Versions == nil && converts != "": // `version` alone would not do. An App type with a policy knows better
		return converts
	case u.To == "" && p.Class.Peers() && !u.Tagged:
		return "the new image doesn't say which version it contains. Use a tag with a version"
	case u.To != "" && u.Data && !accepted && from == "":
		return "the running version is unknown, so this may be a major update. " + accept
	case u.Data && !accepted && !version.SameMajor(p.Versions, from, u.To):
		return fmt.Sprintf("this is another major version than %s, and may convert the data. %s", from, accept)
	case step.Upgrade && !upgrades:
		return fmt.Sprintf("this requires a major upgrade. First set `version` to the running version %q and apply. Then set it to %q", from, u.To)
	case p.Strategy == plan.Refused:
		return p.Reason
	case p.Class.Peers() && !upgrades && u.Without.Has(plan.Replace):
		return "this App type can't change its image together with other changes. Apply again after this apply"
	}
	return ""
}

// Blames returns the failure of an update if it counts against the new build. An apply that the user has cancelled says nothing about the build.
func Blames(ctx context.Context, err error) (failure *rollout.Failure) {
	// ErrGate and ErrSettle come without a rollback if some replicas were updated.
	kinds := []error{rollout.ErrRolledBack, rollout.ErrRollbackFailed, rollout.ErrGate, rollout.ErrSettle, rollout.ErrUnfitImage, rollout.ErrRehearsal}
	if ctx.Err() == nil && slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) }) && errors.As(err, &failure) {
		return failure
	}
	return nil
}
