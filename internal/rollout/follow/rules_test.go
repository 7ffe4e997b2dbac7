package follow

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

func TestObjection(t *testing.T) {
	cluster := func(from, to string, strategy plan.Strategy) plan.Plan {
		return plan.Plan{Versions: version.PostgreSQL, Class: app.Asymmetric, From: from, To: to, Strategy: strategy, Reason: "no downtime is allowed"}
	}
	same, generic := cluster("17", "17", plan.Switchover), plan.Plan{Class: app.ExclusiveHolder}
	replacing := plan.Plan{Tasks: []plan.Task{{Action: plan.Replace}}}
	old, next := version.Database{Software: "PostgreSQL", Version: "17"}, version.Database{Software: "PostgreSQL", Version: "18"}
	for name, c := range map[string]struct {
		Update
		want string
	}{
		"minor":                       {Update{From: "17.5", To: "17.6", Plan: same}, ""},
		"major":                       {Update{From: "17.6", To: "18.0", Plan: same}, "another major version"},
		"major, from the argument":    {Update{To: "18.0", Plan: same}, "another major version than 17"},
		"major, accepted":             {Update{From: "17.6", To: "18.0", Plan: cluster("17", "18", plan.MajorUpgrade), OldImagePlan: replacing}, ""},
		"major, accepted too early":   {Update{From: "17.6", To: "18.0", Plan: cluster("18", "18", plan.Switchover)}, "requires a major upgrade"},
		"major, accepted and refused": {Update{From: "17.6", To: "18.0", IsArgChanged: true, Plan: cluster("17", "18", plan.Refused)}, ""},
		"older major":                 {Update{From: "17.6", To: "16.9", Plan: same}, "can't use the data"},
		"no version in the image":     {Update{From: "17.6", Plan: same}, "doesn't say which version"},
		"version only in the tag":     {Update{TagHasVersion: true, Plan: same}, ""},
		"cluster with other changes":  {Update{From: "17.5", To: "17.6", Plan: same, OldImagePlan: replacing}, "together with other changes"},
		"running version unknown":     {Update{To: "2.0", Plan: generic}, "running version is unknown"},
		"no version at all":           {Update{Plan: generic}, ""},

		"refused, and not asked for": {Update{From: "17.6", To: "18.0", Plan: cluster("17", "18", plan.Refused)}, "requires a major upgrade"},
		"refused for another reason": {Update{From: "17.5", To: "17.6", Plan: cluster("17", "17", plan.Refused)}, "no downtime is allowed"},
		"refused, and another major": {Update{From: "17.6", To: "18.0", IsArgChanged: true, Plan: cluster("17", "17", plan.Refused)}, "another major version"},
		"asked for too early": {
			Update{From: "17.6", To: "18.0", IsArgChanged: true, Plan: cluster("18", "18", plan.Switchover)}, "requires a major upgrade",
		},
		"a database in a generic App":    {Update{Plan: generic, Database: old, NextDatabase: next}, "the data is from 17"},
		"the same, in a type of its own": {Update{TagHasVersion: true, Plan: same, Database: old, NextDatabase: next}, ""},
		"unknown, but accepted":          {Update{To: "2.0", Plan: plan.Plan{To: "2"}}, ""},
		"no cluster, with other changes": {Update{Plan: generic, OldImagePlan: replacing}, ""},
		"no data, a database":            {Update{Plan: generic, Database: old, NextDatabase: next}, ""},
		"no data, an unknown version":    {Update{To: "2.0", Plan: generic}, ""},
		"no data, another major":         {Update{From: "1.0", To: "2.0", Plan: generic}, ""},
	} {
		c.HasData = !strings.HasPrefix(name, "no data")
		if got := c.HoldReason(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhichImageWaitsForAnother(t *testing.T) {
	tag := func(from, to, held string) Tag {
		return Tag{Record: Record{Running: Build{Version: from}, Latest: Build{Version: to}}, HoldReason: held}
	}
	server := tag("1", "2", "")
	for what, c := range map[string]struct {
		own, other Tag
		waits      bool
	}{
		"an unchecked tag":           {server, Tag{Record: Record{CheckFailed: true}}, true},
		"an unchecked digest":        {server, Tag{Record: Record{CheckFailed: true}, Image: "a@sha256:a"}, false},
		"a worker that is held":      {server, tag("1", "2", "major"), true},
		"a worker that moves too":    {server, server, false},
		"one from another version":   {server, tag("0", "2", "major"), false},
		"one to another version":     {server, tag("1", "3", "major"), false},
		"two images without version": {tag("", "", ""), tag("", "", "rolled back"), false},
	} {
		if why := c.own.whyWaits([]Tag{c.own, c.other}); (why != "") != c.waits {
			t.Errorf("%s: got %q", what, why)
		}
	}
}
