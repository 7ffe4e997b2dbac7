package provider_test

import (
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

const (
	backupType = "homelabops_backup"
	theAgent   = "backup-offsite"
)

// backup returns a homelabops_backup.
func (w *world) backup() *testResource {
	return &testResource{world: w, kind: backupType, state: tftypes.NewValue(w.schema.ResourceSchemas[backupType].ValueType(), nil)}
}

// pass advances the clock of the provider and the agents.
func (w *world) pass(d time.Duration) { w.must(w.clock.Sleep(w.t.Context(), d)) }

// passUntil advances the clock to the next such time of day, in UTC.
func (w *world) passUntil(hour, minute int) {
	const day = 24 * time.Hour
	now := w.clock.Now()
	next := now.Truncate(day).Add(time.Duration(hour)*time.Hour + time.Duration(minute)*time.Minute)
	if !next.After(now) {
		next = next.Add(day)
	}
	w.pass(next.Sub(now))
}

// offsite is the homelabops_backup of the guide, whose agent runs in memory.
type offsite struct {
	*testResource
	config     values
	repository *backuptest.Repository
	agents     *backuptest.Agents
}

// newOffsite prepares the world's server for a backup. Call it after the test has set OnExec.
func (w *world) newOffsite(repository *backuptest.Repository) *offsite {
	agents := repository.Attach(w.incus, w.clock)
	w.incus.OnExec = agents.Chain(w.incus.OnExec)
	w.agents = agents
	return &offsite{testResource: w.backup(), repository: repository, agents: agents, config: values{
		"name": "offsite", "repository": "s3:https://s3.example.net/homelab", "schedule": "30 3 * * *",
		"keep":       values{"daily": 7, "weekly": 4, "monthly": 12},
		"secrets_wo": values{"RESTIC_PASSWORD": "canary"}, "secrets_wo_version": 1,
	}}
}

// runningOffsite is newOffsite, and applies it. If the repository has backups, the clock first advances beyond them.
func (w *world) runningOffsite(repository *backuptest.Repository) *offsite {
	w.t.Helper()
	if all := repository.Snapshots(); len(all) > 0 {
		w.pass(max(0, all[0].Time.Add(time.Hour).Sub(w.clock.Now())))
	}
	o := w.newOffsite(repository)
	o.mustApply(o.config)
	return o
}

// night advances the clock to the next time of the schedule, and runs that backup.
func (o *offsite) night() error {
	o.passUntil(3, 30)
	return o.agents.RunScheduled(o.t.Context(), theAgent)
}

// backUpNow runs `backup now`.
func (o *offsite) backUpNow(names ...string) error {
	return o.agents.RunNow(o.t.Context(), theAgent, names...)
}

// backedUp returns a configuration with the argument backup. more has further keys and values of that argument.
func backedUp(config values, more ...any) values {
	argument := values{"to": "default/offsite"}
	for n := 0; n < len(more); n += 2 {
		argument[more[n].(string)] = more[n+1]
	}
	return with(config, "backup", argument)
}
