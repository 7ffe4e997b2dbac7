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

// This file tells `status` and `outdated` what a plan holds back. They have no state, so they go by the tags of the instances.

const (
	// registryLimit is how long `status` waits for registries.
	registryLimit = 3 * time.Second
	// newsLimit is how long `status` tells of a rollback or a doubt.
	newsLimit = 7 * 24 * time.Hour
	dayLayout = "2006-01-02 15:04 UTC"
)

// following has the arguments by which a replica follows its tag.
type following struct {
	follows       bool
	minAge        time.Duration
	version       string // the consent to a major version
	upgradeTo     string
	sharesNetwork bool
}

func (r replica) following() (f following) {
	packed, flag := r.Config[app.KeyArguments], "follow_tag"
	if r.service() != "" {
		packed, f.sharesNetwork = stack.RunningArguments(r.Config)
		flag = "follow_tags"
	}

	all, _ := argument.Unpack(packed, tftypes.DynamicPseudoType) // without them, it follows nothing
	_ = all[flag].As(&f.follows)
	f.minAge = argument.ParseInterval(textIn(all, "min_age"))
	f.version = cmp.Or(textIn(all, "version"), textIn(all, "overrides", r.service(), "version"))
	f.upgradeTo = textIn(all, "overrides", r.service(), "upgrade_to")
	return f
}

func textIn(all map[string]tftypes.Value, path ...string) (text string) {
	value, exists := all[path[0]]
	if !exists {
		return ""
	}
	if len(path) == 1 {
		_ = value.As(&text) // it stays empty for null
		return text
	}

	var inner map[string]tftypes.Value
	_ = value.As(&inner)
	return textIn(inner, path[1:]...)
}

// hasData reports whether a new version of a replica can change data.
func (r replica) hasData() bool {
	settings, _ := launcher.Parse(r.Config[launcher.Key])
	hasShares := len(settings.WrittenShares())+len(settings.Shared) > 0
	return app.HoldsData(r.Devices) || hasShares || r.following().sharesNetwork
}

// move is a tag that has another build than a replica runs.
type move struct {
	following
	present, latest follow.Build
	last            app.LastUpdate
	rules           versionRules
	hasData         bool
}

// whyHeld returns why a plan doesn't install the latest build; empty if the tags don't tell.
func (m move) whyHeld(now time.Time) string {
	p := plan.Plan{Versions: m.rules.ofType, To: m.version}
	u := follow.Update{
		From: m.present.Version, To: m.latest.Version, Data: m.hasData, Plan: p, Without: p, Tagged: true,
		Database: m.present.Contains(), NextDatabase: m.latest.Contains(), Written: m.version,
	}
	objection, _, _ := strings.Cut(u.HoldReason(), ". ") // a plan has the advice
	isUpgraded := m.upgradeTo != "" && m.upgradeTo == u.NextDatabase.Version

	switch ripe := follow.EligibleAt(m.latest.Created, m.minAge); {
	case !m.follows:
		return ""
	case m.last.Digest == m.latest.Digest:
		return "held: this build was rolled back on " + m.last.Time.Format(dayLayout)
	case m.minAge > 0 && ripe.After(now):
		return "waits for min_age, at least until " + ripe.UTC().Format(dayLayout)
	case objection != "" && !isUpgraded:
		return "held: " + objection
	}
	return ""
}

// notice is something about an update that is no problem of a running service.
type notice struct {
	Name    string `json:"name"`
	Service string `json:"service"`
	Kind    string `json:"kind"` // "rolled back", "doubt" or "held"
	Text    string `json:"text"`
}

func (n notice) String() string {
	return fmt.Sprintf("%s: %s.", strings.TrimSuffix(n.Name+"/"+n.Service, "/"), n.Text)
}

// notices asks only the registries of followed tags, and leaves out one that doesn't answer at once.
func (s server) notices(ctx context.Context, chosen replicas) []notice {
	ctx, stop := context.WithTimeout(ctx, registryLimit)
	defer stop()

	first := chosen.firstOfEach()
	found := make([][]notice, len(first))
	var asking sync.WaitGroup
	for n, r := range first {
		asking.Go(func() { found[n] = s.noticesOf(ctx, r, chosen) })
	}
	asking.Wait()
	return append([]notice{}, slices.Concat(found...)...)
}

func (s server) noticesOf(ctx context.Context, r replica, all replicas) (found []notice) {
	add := func(kind, format string, args ...any) {
		found = append(found, notice{Name: r.owner(), Service: r.service(), Kind: kind, Text: fmt.Sprintf(format, args...)})
	}

	last, isHeld := app.LastUpdateOf(r.Config), false
	if r.following().follows {
		if image, err := s.imageOf(r); err == nil && image != nil {
			if u, _ := image.moved(ctx, all); u.Held != "" {
				add("held", "%s %s", u.Available, strings.Replace(u.Held, "held: ", "is not installed: ", 1))
				isHeld = true
			}
		}
	}

	switch when := last.Time.Format(dayLayout); {
	case time.Since(last.Time) > newsLimit:
	case last.Doubt != "":
		add("doubt", "the update of %s has passed, but %s", when, last.Doubt)
	case last.Image != "" && !isHeld:
		add("rolled back", "the update of %s, with the image %s, was rolled back", when, last.Image)
	}
	return found
}
