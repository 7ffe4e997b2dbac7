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

// BackedUpShop returns a running stack and its backup, on a new server. more is for backedUp.
func BackedUpShop(t *testing.T, repository *backuptest.Repository, more ...any) (*Shop, *Offsite) {
	t.Helper()
	s := NewShop(t)
	o := s.RunningOffsite(repository)
	s.Config = BackedUp(s.Config, more...)
	s.MustApply(s.Config)
	return s, o
}

// Upload adds to a file in the shop's volume media, and returns its content.
func (s *Shop) Upload(name, text string) string {
	s.T.Helper()
	content, ok := s.Incus.Append("shop-web", "/media/"+name, text)
	if !ok {
		s.T.Fatalf("shop-web can't write %s", name)
	}
	return content
}

// HasUpload checks the content of an upload.
func (s *Shop) HasUpload(name, want string) {
	s.T.Helper()
	if got := s.Upload(name, ""); got != want {
		s.T.Errorf("%s has %q, want %q", name, got, want)
	}
}

// Photos returns what each backup has of the file photo, newest first.
func (o *Offsite) Photos() (all []string) {
	for _, s := range o.Repository.Snapshots() {
		all = append(all, s.Files()["shop-media/photo"])
	}
	return all
}

// HasPhotos checks the photos in the backups.
func (o *Offsite) HasPhotos(want ...string) {
	o.T.Helper()
	if got := o.Photos(); !slices.Equal(got, want) {
		o.T.Errorf("the backups have %q, want %q", got, want)
	}
}

// Keep applies a policy of retention.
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

// PhotoFolder is a folder of the server that gets backups.
const PhotoFolder = "/srv/photos"

// HasInFolder checks the files in PhotoFolder.
func (o *Offsite) HasInFolder(want map[string]string) {
	o.T.Helper()
	if got := o.Agents.Folder(PhotoFolder); !maps.Equal(got, want) {
		o.T.Errorf("the folder has %q, want %q", got, want)
	}
}

// AddUSB applies a second homelabops_backup. The function that it returns runs its backup, and reports whether that has saved anything.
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

// Saves runs the backup of the next night, and reports whether that has saved anything.
func (o *Offsite) Saves() bool {
	before := len(o.Repository.Calls("backup"))
	o.Must(o.Night())
	return len(o.Repository.Calls("backup")) > before
}

// The backup of the tests.
const (
	backupType = "homelabops_backup"
	TheAgent   = "backup-offsite"
)

// Backup returns a homelabops_backup.
func (w *World) Backup() *TestResource {
	return &TestResource{World: w, Kind: backupType, State: tftypes.NewValue(w.Schema.ResourceSchemas[backupType].ValueType(), nil)}
}

// Pass advances the clock of the provider and the agents.
func (w *World) Pass(d time.Duration) { w.Must(w.Clock.Sleep(w.T.Context(), d)) }

// PassUntil advances the clock to the next such time of day, in UTC.
func (w *World) PassUntil(hour, minute int) {
	const day = 24 * time.Hour
	now := w.Clock.Now()
	next := now.Truncate(day).Add(time.Duration(hour)*time.Hour + time.Duration(minute)*time.Minute)
	if !next.After(now) {
		next = next.Add(day)
	}
	w.Pass(next.Sub(now))
}

// Offsite is the homelabops_backup of the guide, whose agent runs in memory.
type Offsite struct {
	*TestResource
	Config     Values
	Repository *backuptest.Repository
	Agents     *backuptest.Agents
}

// NewOffsite prepares the world's server for a backup. Call it after the test has set OnExec.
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

// RunningOffsite is newOffsite, and applies it. If the repository has backups, the clock first advances beyond them.
func (w *World) RunningOffsite(repository *backuptest.Repository) *Offsite {
	w.T.Helper()
	if all := repository.Snapshots(); len(all) > 0 {
		w.Pass(max(0, all[0].Time.Add(time.Hour).Sub(w.Clock.Now())))
	}
	o := w.NewOffsite(repository)
	o.MustApply(o.Config)
	return o
}

// Night advances the clock to the next time of the schedule, and runs that backup.
func (o *Offsite) Night() error {
	o.PassUntil(3, 30)
	return o.Agents.RunScheduled(o.T.Context(), TheAgent)
}

// BackUpNow runs `backup now`.
func (o *Offsite) BackUpNow(names ...string) error {
	return o.Agents.RunNow(o.T.Context(), TheAgent, names...)
}

// BackedUp returns a configuration with the argument backup. more has further keys and values of that argument.
func BackedUp(config Values, more ...any) Values {
	argument := Values{"to": "default/offsite"}
	for n := 0; n < len(more); n += 2 {
		argument[more[n].(string)] = more[n+1]
	}
	return With(config, "backup", argument)
}

// ServeFor runs the agent's schedule for a while, as from a new start.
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

// Change applies a new value of one argument.
func (o *Offsite) Change(argument string, value any) {
	o.T.Helper()
	o.Config = With(o.Config, argument, value)
	o.MustApply(o.Config)
}
