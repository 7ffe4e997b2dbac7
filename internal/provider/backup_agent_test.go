package provider_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// backedUpShop returns a running stack and its backup, on a new server. more is for backedUp.
func backedUpShop(t *testing.T, repository *backuptest.Repository, more ...any) (*shop, *offsite) {
	t.Helper()
	s := newShop(t)
	o := s.runningOffsite(repository)
	s.config = backedUp(s.config, more...)
	s.mustApply(s.config)
	return s, o
}

// upload adds to a file in the shop's volume media, and returns its content.
func (s *shop) upload(name, text string) string {
	s.t.Helper()
	content, ok := s.incus.Append("shop-web", "/media/"+name, text)
	if !ok {
		s.t.Fatalf("shop-web can't write %s", name)
	}
	return content
}

func (s *shop) hasUpload(name, want string) {
	s.t.Helper()
	if got := s.upload(name, ""); got != want {
		s.t.Errorf("%s has %q, want %q", name, got, want)
	}
}

func TestBackupBringsALostServerBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := backedUpShop(t, repository)
		s.upload("photo", "monday")
		s.must(o.night())
		s.upload("photo", " tuesday")
		s.must(o.night())
		s.upload("photo", " too late")
		o.mustBeSettled(o.config)
		s.mustBeSettled(s.config)
		if all := repository.Snapshots(); len(all) != 2 || all[1].Owner != "shop" || all[1].Files()["shop-media/photo"] != "monday" {
			t.Fatalf("the repository has %v", all)
		}

		recovered, _ := backedUpShop(t, repository, "restore", "latest")
		recovered.hasUpload("photo", "monday tuesday")
		recovered.mustBeSettled(recovered.config)
	})
}

// photos returns what each backup has of the file photo, newest first.
func (o *offsite) photos() (all []string) {
	for _, s := range o.repository.Snapshots() {
		all = append(all, s.Files()["shop-media/photo"])
	}
	return all
}

func (o *offsite) hasPhotos(want ...string) {
	o.t.Helper()
	if got := o.photos(); !slices.Equal(got, want) {
		o.t.Errorf("the backups have %q, want %q", got, want)
	}
}

func (o *offsite) keep(policy values) {
	o.t.Helper()
	o.config = with(o.config, "keep", policy)
	o.mustApply(o.config)
}

func TestBackupNowPrunesNothingFromBeforeAnAccident(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := backedUpShop(t, backuptest.NewRepository())
		o.keep(values{"daily": 4})
		for _, letter := range []string{"a", "b", "c", "d", "e"} {
			s.upload("photo", letter)
			s.must(o.night())
		}
		for _, accident := range []string{"1", "2"} {
			s.upload("photo", accident)
			o.pass(time.Hour)
			s.must(o.backUpNow())
		}
		o.hasPhotos("abcde12", "abcde1", "abcde", "abcd", "abc", "ab")

		s.upload("photo", "f")
		for range 3 {
			s.must(o.night())
		}
		o.hasPhotos("abcde12f", "abcde12f", "abcde12f", "abcde12", "abcde")
	})
}

func TestRewrittenBackupsStayAndAreRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := backedUpShop(t, repository)
		s.upload("film.mkv", "large")
		for _, letter := range []string{"a", "b"} {
			s.upload("photo", letter)
			s.must(o.night())
		}
		repository.Rewrite("film.mkv")

		s, o = backedUpShop(t, repository, "restore", "latest")
		o.keep(values{"last": 30})
		s.upload("film.mkv", "large")
		s.upload("photo", "c")
		s.must(o.night())
		repository.Rewrite("film.mkv")
		o.pass(30 * 24 * time.Hour)
		s.upload("photo", "d")
		s.must(o.night())
		o.hasPhotos("abcd", "abc", "ab", "a")
	})
}

func TestARetaggedBackupStaysAndIsRestoredByItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := backedUpShop(t, repository)
		o.keep(values{"last": 1})
		s.upload("photo", "a")
		s.must(o.night())
		repository.SetTags(repository.Snapshots()[0].ID, "mine")
		id := repository.Snapshots()[0].ID

		recovered := newShop(t)
		recovered.runningOffsite(repository)
		mentions(t, recovered.apply(backedUp(recovered.config, "restore", "latest")), "has lost the tag", id)
		recovered.mustApply(backedUp(recovered.config, "restore", id))
		recovered.hasUpload("photo", "a")

		s.upload("photo", "b")
		o.pass(30 * 24 * time.Hour)
		s.must(o.night())
		o.hasPhotos("ab", "a")
	})
}

func TestABackupThatHasFailedIsNeverLatestAndEndsAfterTwoDays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := backedUpShop(t, repository)
		s.upload("photo", "a")
		s.must(o.night())
		repository.FailToRead("photo")
		if err := o.night(); err == nil {
			t.Fatal("the backup has succeeded without a file")
		}
		repository.FailToRead("")
		recovered, _ := backedUpShop(t, repository, "restore", "latest")
		recovered.hasUpload("photo", "a")

		o.keep(values{"last": 30}) // the new agent knows what the former one has seen
		s.must(o.night())
		o.hasPhotos("a", "", "a")
		o.pass(24 * time.Hour)
		s.must(o.night())
		o.hasPhotos("a", "a", "a")
	})
}

func TestANewProviderReplacesItsAgentAndNothingElse(t *testing.T) {
	t.Parallel()
	for name, program := range map[string]string{"of another build": "0123abcd", "of a release that recorded none": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s, o := backedUpShop(t, backuptest.NewRepository())
				s.must(o.night())
				s.must(s.incus.Edit(theAgent, func(i *incus.Instance) {
					var settings backup.Settings
					s.must(json.Unmarshal([]byte(i.Config[app.KeyAgent]), &settings))
					settings.Program = program
					text, err := json.Marshal(settings)
					s.must(err)
					i.Config[app.KeyAgent] = string(text)
				}))
				var started []string
				s.incus.OnStart = func(i incus.Instance) error {
					started = append(started, i.Name)
					return nil
				}

				o.mustNot("refresh", o.refresh())
				o.expect("status", "outdated")
				o.plan(o.config).expect(t, "id", "default/offsite")
				s.mustBeSettled(s.config)
				o.mustApply(o.config)
				o.mustBeSettled(o.config)
				s.mustBeSettled(s.config)
				if !slices.Equal(started, []string{theAgent}) {
					t.Errorf("the apply has started %q, want only the agent", started)
				}
			})
		})
	}
}

func TestPlanNoticesSecretsThatTheAgentLacks(t *testing.T) {
	t.Parallel()
	const password, key, file = "RESTIC_PASSWORD", "AWS_SECRET_ACCESS_KEY", "/root/.ssh/id_ed25519"
	o := newStackWorld(t).newOffsite(backuptest.NewRepository())
	secrets := values{password: "canary-1", key: "canary-2", file: "canary-3"}
	o.mustApply(with(o.config, "secrets_wo", secrets))
	for _, c := range []struct {
		secrets any
		want    []string
	}{
		{secrets, nil},
		{later{}, nil},
		{with(secrets, password, later{}), nil},
		{with(secrets, file, later{}), nil},
		{with(secrets, password, "canary-4"), []string{"Backup password differs", "differ in RESTIC_PASSWORD,", "backup-offsite -- backup restic key add"}},
		{with(secrets, key, "canary-4"), []string{"Backup secrets differ", "differ in " + key + ","}},
		{with(secrets, file, "canary-4"), []string{"Backup secrets differ", "differ in " + file + ","}},
		{with(secrets, "MORE", "canary-4"), []string{"Backup secrets differ", "differ in MORE,"}},
		{values{password: "canary-1"}, []string{"Backup secrets differ", "differ in " + key + ", " + file + ","}},
	} {
		planned := o.plan(with(o.config, "secrets_wo", c.secrets))
		mentions(t, planned.diagnostics, c.want...)
		said := texts(planned.diagnostics)
		if !planned.empty(o.testResource) || (said == "") != (c.want == nil) || strings.Contains(said+string(planned.private), "canary") {
			t.Errorf("with %v, want an empty plan and a warning with %q, but no secret:\n%s", c.secrets, c.want, said)
		}
	}

	changed := with(with(o.config, "secrets_wo", with(secrets, password, "canary-4")), "secrets_wo_version", 2)
	mentions(t, o.apply(changed), "RESTIC_PASSWORD is wrong")
	o.repository.AddKey("canary-4")
	o.mustApply(changed)
	if said := texts(o.plan(changed).diagnostics); said != "" {
		t.Errorf("the plan still warns:\n%s", said)
	}
}
