package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack"
)

// This file explains, for `status` and `outdated`, why an update is held. A workload with follow_tag gets each new build of its image tag,
// unless the plan holds the build back: because it was rolled back, is younger than min_age, or is a major version that needs consent.
// The commands don't read Terraform's state, so they repeat that decision from the metadata on the instances.

const (
	// registryTimeout is how long `status` waits for registries.
	registryTimeout = 3 * time.Second
	// noticeMaxAge is how long `status` keeps reporting an update that was rolled back, or that passed its checks but may be broken.
	noticeMaxAge = 7 * 24 * time.Hour
	dayLayout    = "2006-01-02 15:04 UTC"
)

// followSettings holds the resource arguments that control how a replica follows its image tag.
type followSettings struct {
	followsTag      bool // follow_tag of an App, or follow_tags of a stack
	minAge          time.Duration
	versionArgument string // the `version` argument, with which the user accepts a major version
	upgradeTo       string // the database version that the user has agreed to upgrade to
	sharesNetwork   bool   // the service is on a network that is shared with other stacks
}

// followSettings reads the settings from the copy of the resource's arguments that is stored on the instance.
func (r replica) followSettings() (f followSettings) {
	packed, flag := r.Config[app.KeyArguments], "follow_tag"
	if r.service() != "" {
		packed, f.sharesNetwork = stack.RunningArguments(r.Config)
		flag = "follow_tags"
	}

	all, _ := argument.Unpack(packed, tftypes.DynamicPseudoType) // without stored arguments, all settings stay zero
	_ = all[flag].As(&f.followsTag)                              // stays false if the argument isn't set
	f.minAge = argument.ParseInterval(stringAt(all, "min_age"))
	f.versionArgument = cmp.Or(stringAt(all, "version"), stringAt(all, "overrides", r.service(), "version"))
	f.upgradeTo = stringAt(all, "overrides", r.service(), "upgrade_to")
	return f
}

// stringAt returns the string at a path of nested attributes, or "" if there is none.
func stringAt(all map[string]tftypes.Value, path ...string) (text string) {
	value, exists := all[path[0]]
	if !exists {
		return ""
	}
	if len(path) == 1 {
		_ = value.As(&text) // text stays empty for null
		return text
	}

	var inner map[string]tftypes.Value
	_ = value.As(&inner)
	return stringAt(inner, path[1:]...)
}

// hasData reports whether a new version of the replica could modify persistent data: in its volumes, in the network shares and shared storage that
// its launcher (the provider's wrapper around the main process) mounts, or in other stacks that it can reach over a shared network.
func (r replica) hasData() bool {
	settings, _ := launcher.Parse(r.Config[launcher.Key]) // an instance without a launcher has no shares
	hasShares := len(settings.WrittenShares())+len(settings.SharedVolumes) > 0
	return app.HoldsData(r.Devices) || hasShares || r.followSettings().sharesNetwork
}

// movedTag describes an image tag that now points to a different build than the one that a replica runs.
type movedTag struct {
	followSettings
	running, latest follow.Build
	lastUpdate      app.LastUpdate // its Digest is the build that was rolled back, if any
	rules           versionRules
	hasData         bool
}

// whyHeld returns the reason why the latest build is held back. It returns "" if nothing in the instance's metadata holds it back, which includes a tag
// that isn't followed at all.
func (m movedTag) whyHeld(now time.Time) string {
	// follow.Update needs two plans, with and without the new image. The command has no real plan, so one minimal plan stands in for both.
	p := plan.Plan{Versions: m.rules.typePolicy, To: m.versionArgument}
	u := follow.Update{
		From: m.running.Version, To: m.latest.Version, HasData: m.hasData, Plan: p, OldImagePlan: p, TagHasVersion: true,
		Database: m.running.DatabaseOrZero(), NextDatabase: m.latest.DatabaseOrZero(), VersionArg: m.versionArgument,
	}
	holdReason, _, _ := strings.Cut(u.HoldReason(), ". ") // only the first sentence; the plan shows the advice that follows
	isUpgradeAccepted := m.upgradeTo != "" && m.upgradeTo == u.NextDatabase.Version

	switch eligibleAt := follow.EligibleAt(m.latest.Created, m.minAge); {
	case !m.followsTag:
		return ""
	case m.lastUpdate.Digest == m.latest.Digest:
		return "held: this build was rolled back on " + m.lastUpdate.Time.Format(dayLayout)
	case m.minAge > 0 && eligibleAt.After(now):
		return "waits for min_age, at least until " + eligibleAt.UTC().Format(dayLayout)
	case holdReason != "" && !isUpgradeAccepted:
		return "held: " + holdReason
	}
	return ""
}

// updateNotice reports an update that was held, rolled back, or passed its checks but may be broken ("doubt"). Unlike a problem in `status`, it
// doesn't mean that the running service is failing.
type updateNotice struct {
	Name    string `json:"name"`
	Service string `json:"service"`
	Kind    string `json:"kind"` // "rolled back", "doubt" or "held"
	Text    string `json:"text"`
}

// String returns the notice as a line of `status`.
func (n updateNotice) String() string {
	return fmt.Sprintf("%s: %s.", strings.TrimSuffix(n.Name+"/"+n.Service, "/"), n.Text)
}

// updateNotices returns the notices for the chosen replicas. It queries registries only for followed tags, and ignores a registry that doesn't
// respond within registryTimeout.
func (s server) updateNotices(ctx context.Context, chosen replicas) []updateNotice {
	ctx, stop := context.WithTimeout(ctx, registryTimeout)
	defer stop()

	perApp := chosen.onePerApp()
	found := make([][]updateNotice, len(perApp))
	var queries sync.WaitGroup
	for n, r := range perApp {
		queries.Go(func() { found[n] = s.noticesOf(ctx, r, chosen) })
	}
	queries.Wait()
	return append([]updateNotice{}, slices.Concat(found...)...) // never nil, which JSON would show as null
}

// noticesOf returns the notices for one replica. all must include the other replicas of its stack.
func (s server) noticesOf(ctx context.Context, r replica, all replicas) (found []updateNotice) {
	add := func(kind, format string, args ...any) {
		found = append(found, updateNotice{Name: r.workloadName(), Service: r.service(), Kind: kind, Text: fmt.Sprintf(format, args...)})
	}

	// The instance records its last update only if that was rolled back (last.Image is set), or may be broken (last.Doubt says why).
	last, isHeld := app.LastUpdateOf(r.Config), false
	if r.followSettings().followsTag {
		if image, err := s.imageOf(r); err == nil && image != nil {
			if u, _ := image.checkMovedTag(ctx, all); u.HoldReason != "" {
				add("held", "%s %s", u.Available, strings.Replace(u.HoldReason, "held: ", "is not installed: ", 1))
				isHeld = true
			}
		}
	}

	switch when := last.Time.Format(dayLayout); {
	case time.Since(last.Time) > noticeMaxAge: // too old to report
	case last.Doubt != "":
		add("doubt", "the update of %s has passed, but %s", when, last.Doubt)
	case last.Image != "" && !isHeld:
		add("rolled back", "the update of %s, with the image %s, was rolled back", when, last.Image)
	}
	return found
}
