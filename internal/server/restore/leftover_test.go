package restore

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhichRestorePointsAreLeftovers(t *testing.T) {
	type instances = []incus.Instance
	instance := func(name string, generation int, phase app.Phase) incus.Instance {
		tags := app.Tags{App: name, Type: "generic-stateful", Replica: "0", Generation: generation, Phase: phase}
		return incus.Instance{Config: tags.Config(), CreatedAt: noon.Add(-time.Hour)}
	}
	web := instance("web", 1, app.Active)
	db := instance("db", 1, app.Active)
	next := instance("web", 2, app.Active)
	pending := instance("web", 2, app.Active)
	pending.Config[app.KeyPending] = "group"
	recreated := web
	recreated.CreatedAt = noon.Add(time.Hour)

	of := func(name string, apps ...App) Point {
		p := point(name, Update, "data")
		p.Apps = apps
		return p
	}
	hadWeb, hadDB := App{Name: "web", Generation: 1}, App{Name: "db", Generation: 1}
	both := of("shop-g1", hadWeb, hadDB)
	adding := both
	unrecorded := both
	first := of("shop-g0")
	adding.AddsInstance = true
	first.AddsInstance = true
	unrecorded.Format = 0

	for _, c := range []struct {
		name      string
		point     Point
		instances instances
		leftover  bool
	}{
		{"it goes if its update was rolled back", both, instances{web, db}, true},
		{"it stays if one App was replaced", both, instances{next, db}, false},
		{"it stays while the old instance is still active too", both, instances{next, web, db}, false},
		{"also if the old one is listed first", both, instances{web, next, db}, false},
		{"it goes if the first update was rolled back", of("shop-g0", App{Name: "web"}), instances{instance("web", 0, app.Active)}, true},
		{"a candidate has replaced nothing", both, instances{web, db, instance("web", 2, app.Candidate)}, true},
		{"an instance before its commit has replaced nothing", both, instances{web, db, pending}, true},
		{"it stays after a destroy", both, nil, false},
		{"it stays if a new App has reached the same generation", both, instances{recreated, db}, false},
		{"it goes without a record and without instances", unrecorded, nil, true},
		{"it stays without a record if its App was replaced", unrecorded, instances{next}, false},
		{"an update of an upstream doesn't keep it", of("shop-g1", hadWeb, App{Name: "db", Upstream: true}), instances{web, db}, true},
		{"it stays if its update has only added a service", adding, instances{web, db}, false},
		{"it goes if it is from before the first service", first, instances{web}, true},
		{"the data of a failed version stays", of("shop-failed-20260101-120000", hadWeb), instances{web}, false},
		{"one that was set aside stays", of("shop-before-20260101-120000", hadWeb), instances{web}, false},
		{"one that the user has renamed stays", of("precious", hadWeb), instances{web}, false},
		{"the snapshot for a backup always goes", of(momentPrefix+"1", hadWeb), instances{next}, true},
		{"the snapshot of found data always goes", of("shop"+foundWord+"1", hadWeb), instances{next}, true},
	} {
		if got := c.point.qualifiesAsLeftover(newestActive(c.instances)); got != c.leftover {
			t.Errorf("%s: leftover is %t", c.name, got)
		}
	}
}
