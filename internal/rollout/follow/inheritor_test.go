package follow

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestBuildThatStartsOnKeptData(t *testing.T) {
	build := func(release string) Build {
		return Build{Digest: "sha256:" + release, Version: release, ContentHash: release}
	}
	postgres := func(major string) Build {
		return Build{Digest: "sha256:" + major, Database: &version.Database{Software: "PostgreSQL", Version: major}}
	}
	for name, one := range map[string]struct {
		heir          Inheritor
		stays         bool
		held, refusal string
	}{
		"the same build":                    {heir: Inheritor{SameName: true, FollowsTag: true, Next: build("5.1.0")}},
		"a minor version":                   {heir: Inheritor{SameName: true, Next: build("5.2.0")}},
		"a followed minor version":          {heir: Inheritor{SameName: true, FollowsTag: true, Next: build("5.2.0")}, stays: true, held: "Apply again"},
		"a major version":                   {heir: Inheritor{SameName: true, Next: build("6.0.0")}, stays: true, held: "another major version than 5.1.0"},
		"an accepted major version":         {heir: Inheritor{SameName: true, FollowsTag: true, VersionArg: "6", Next: build("6.0.0")}},
		"a registry that is down":           {heir: Inheritor{SameName: true}, stays: true},
		"gone, and a minor version":         {heir: Inheritor{SameName: true, FollowsTag: true, IsLastGone: true, Next: build("5.2.0")}},
		"gone, and a major version":         {heir: Inheritor{SameName: true, IsLastGone: true, Next: build("6.0.0")}, refusal: "no longer has the build"},
		"another name":                      {heir: Inheritor{VersionArg: "6.0.0", Next: build("6.0.0")}},
		"another name of a database":        {heir: Inheritor{LastInRegistry: postgres("17"), Next: postgres("18")}, refusal: "the data is from 17"},
		"gone, and a registry that is down": {heir: Inheritor{SameName: true, IsLastGone: true}},
		"a followed minor version of a build that was only tried": {
			heir: Inheritor{SameName: true, FollowsTag: true, NeverPromoted: true, Next: build("5.2.0")},
		},
		"a major version of a build that was only tried": {
			heir: Inheritor{SameName: true, NeverPromoted: true, Next: build("6.0.0")}, stays: true, held: "another major version than 5.1.0",
		},
		"a followed build of the written version": {
			heir: Inheritor{SameName: true, FollowsTag: true, VersionArg: "5.1.0", Next: Build{Digest: "sha256:new", Version: "5.1.0"}}, stays: true,
			held: "Apply again",
		},
		"a type without a downgrade": {
			heir:    Inheritor{LastInRegistry: build("18.0"), VersionArg: "17.5", Plan: plan.Plan{Versions: version.PostgreSQL}},
			refusal: "can't be used by version 17.5",
		},
		"a type that knows its versions better than its image": {
			heir: Inheritor{
				LastInRegistry: Build{Digest: "sha256:17", Version: "17.5", Database: postgres("17").Database}, Next: postgres("18"),
				VersionArg: "17.6", Plan: plan.Plan{Versions: version.PostgreSQL},
			},
		},
		"a type that needs an upgrade": {
			heir:    Inheritor{LastInRegistry: build("17.5"), VersionArg: "18.0", Plan: plan.Plan{Versions: version.PostgreSQL}},
			refusal: "its data is from version 17.5",
		},
	} {
		h := one.heir
		h.Last = plan.Build{Digest: "sha256:5.1.0", Version: "5.1.0"}
		if h.LastInRegistry.Digest == "" && !h.IsLastGone {
			h.LastInRegistry = build("5.1.0")
		}

		got := h.Choose()
		says := func(text, part string) bool { return (text == "") == (part == "") && strings.Contains(text, part) }
		if (got.Digest == h.Last.Digest) != one.stays || !says(got.HoldReason, one.held) || !says(got.Refusal, one.refusal) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
