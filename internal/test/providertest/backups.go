package providertest

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// This file contains the fixtures and assertions for tests of homelabops_backup. The main fixture is Offsite.

// BackedUpShop returns a running Shop on a new server, and the homelabops_backup that backs it up to repository. more is passed to BackedUp.
func BackedUpShop(t *testing.T, repository *backuptest.Repository, more ...any) (*Shop, *Offsite) {
	t.Helper()
	s := NewShop(t)
	o := s.RunningOffsite(repository)
	s.Config = BackedUp(s.Config, more...)
	s.MustApply(s.Config)
	return s, o
}

// Upload appends text to a file in the shop's volume media, and returns the file's content.
func (s *Shop) Upload(name, text string) string {
	s.T.Helper()
	content, ok := s.Incus.Append("shop-web", "/media/"+name, text)
	if !ok {
		s.T.Fatalf("shop-web can't write %s", name)
	}
	return content
}

// HasUpload checks the content of a file in the shop's volume media.
func (s *Shop) HasUpload(name, want string) {
	s.T.Helper()
	if got := s.Upload(name, ""); got != want {
		s.T.Errorf("%s has %q, want %q", name, got, want)
	}
}

// Photos returns the content of the uploaded file "photo" in each backup, newest first.
func (o *Offsite) Photos() (all []string) {
	for _, s := range o.Repository.Snapshots() {
		all = append(all, s.Files()["shop-media/photo"])
	}
	return all
}

// HasPhotos checks the result of Photos.
func (o *Offsite) HasPhotos(want ...string) {
	o.T.Helper()
	if got := o.Photos(); !slices.Equal(got, want) {
		o.T.Errorf("the backups have %q, want %q", got, want)
	}
}

// Keep applies a retention policy.
func (o *Offsite) Keep(policy Values) {
	o.T.Helper()
	o.Config = With(o.Config, "keep", policy)
	o.MustApply(o.Config)
}

// Partials returns the volumes whose restore is unfinished.
func (w *World) Partials() (names []string) {
	for _, v := range w.Incus.Volumes() {
		if volume.IsPartial(v.Name) {
			names = append(names, v.Name)
		}
	}
	return names
}

// PhotoFolder is the folder on the server that the tests back up.
const PhotoFolder = "/srv/photos"

// HasInFolder checks the files in PhotoFolder.
func (o *Offsite) HasInFolder(want map[string]string) {
	o.T.Helper()
	if got := o.Agents.Folder(PhotoFolder); !maps.Equal(got, want) {
		o.T.Errorf("the folder has %q, want %q", got, want)
	}
}

// AddUSB applies a second homelabops_backup, named usb, with its own repository. The returned function runs its next nightly job, and reports whether
// that called `restic backup`.
func (o *Offsite) AddUSB() (saves func() bool) {
	o.T.Helper()
	const address = "s3:https://s3.example.net/usb"
	repository := backuptest.NewRepository()
	o.Agents.Add(address, repository)
	o.Backup().MustApply(With(With(o.Config, "name", "usb"), "repository", address))
	return func() bool {
		before := len(repository.Calls("backup"))
		o.PassUntil(3, 30)
		o.Must(o.Agents.RunScheduled(o.T.Context(), "backup-usb"))
		return len(repository.Calls("backup")) > before
	}
}

// Saves runs the next nightly job, and reports whether that called `restic backup`.
func (o *Offsite) Saves() bool {
	before := len(o.Repository.Calls("backup"))
	o.Must(o.Night())
	return len(o.Repository.Calls("backup")) > before
}

// The resource type of a backup, and the name of the instance that runs the agent of an Offsite.
const (
	backupType = "homelabops_backup"
	TheAgent   = "backup-offsite"
)

// Backup returns a new homelabops_backup.
func (w *World) Backup() *TestResource {
	return &TestResource{World: w, Kind: backupType, State: tftypes.NewValue(w.Schema.ResourceSchemas[backupType].ValueType(), nil)}
}

// Pass advances the clock of the provider and the agents.
func (w *World) Pass(d time.Duration) { w.Must(w.Clock.Sleep(w.T.Context(), d)) }

// PassUntil advances the clock to the next occurrence of the given time of day, in UTC.
func (w *World) PassUntil(hour, minute int) {
	const day = 24 * time.Hour
	now := w.Clock.Now()
	next := now.Truncate(day).Add(time.Duration(hour)*time.Hour + time.Duration(minute)*time.Minute)
	if !next.After(now) {
		next = next.Add(day)
	}
	w.Pass(next.Sub(now))
}

// Offsite is a homelabops_backup named offsite, configured like the example in the guide. Its agent, the program that runs restic on the server, runs
// inside the test.
type Offsite struct {
	*TestResource
	Config     Values
	Repository *backuptest.Repository
	Agents     *backuptest.Agents
}

// NewOffsite prepares the server for backups, and returns an Offsite that has not been applied yet. It wraps the server's OnExec hook, so call it after
// the test has set that hook.
func (w *World) NewOffsite(repository *backuptest.Repository) *Offsite {
	agents := repository.Attach(w.Incus, w.Clock)
	w.Incus.OnExec = agents.Chain(w.Incus.OnExec)
	w.Agents = agents
	return &Offsite{TestResource: w.Backup(), Repository: repository, Agents: agents, Config: Values{
		"name": "offsite", "repository": "s3:https://s3.example.net/homelab", "schedule": "30 3 * * *",
		"keep":       Values{"daily": 7, "weekly": 4, "monthly": 12},
		"secrets_wo": Values{"RESTIC_PASSWORD": "canary"}, "secrets_wo_version": 1,
	}}
}

// RunningOffsite is like NewOffsite, but also applies the resource. If the repository already has backups, it first advances the clock past the newest.
func (w *World) RunningOffsite(repository *backuptest.Repository) *Offsite {
	w.T.Helper()
	if all := repository.Snapshots(); len(all) > 0 {
		w.Pass(max(0, all[0].Time.Add(time.Hour).Sub(w.Clock.Now())))
	}
	o := w.NewOffsite(repository)
	o.MustApply(o.Config)
	return o
}

// Night advances the clock to the next scheduled time, and runs the scheduled backup.
func (o *Offsite) Night() error {
	o.PassUntil(3, 30)
	return o.Agents.RunScheduled(o.T.Context(), TheAgent)
}

// BackUpNow runs `backup now`.
func (o *Offsite) BackUpNow(names ...string) error {
	return o.Agents.RunNow(o.T.Context(), TheAgent, names...)
}

// BackedUp returns a copy of config with a backup argument that refers to the Offsite. more holds further keys and values of that argument, alternating.
func BackedUp(config Values, more ...any) Values {
	argument := Values{"to": "default/offsite"}
	for n := 0; n < len(more); n += 2 {
		argument[more[n].(string)] = more[n+1]
	}
	return With(config, "backup", argument)
}

// ServeFor runs the agent's scheduler for the duration d, as if the agent had just started.
func (o *Offsite) ServeFor(d time.Duration) {
	o.T.Helper()
	o.Must(o.Agents.Serve(o.T.Context(), TheAgent, d))
}

// HasBackups checks the number of backups.
func (o *Offsite) HasBackups(want int) {
	o.T.Helper()
	if got := len(o.Repository.Snapshots()); got != want {
		o.T.Errorf("the repository has %d backups, want %d", got, want)
	}
}

// Change sets one argument of the homelabops_backup and applies it.
func (o *Offsite) Change(argument string, value any) {
	o.T.Helper()
	o.Config = With(o.Config, argument, value)
	o.MustApply(o.Config)
}
