package backups_test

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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestBackupBringsALostServerBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := BackedUpShop(t, repository)
		s.Upload("photo", "monday")
		s.Must(o.Night())
		s.Upload("photo", " tuesday")
		s.Must(o.Night())
		s.Upload("photo", " too late")
		o.MustBeSettled(o.Config)
		s.MustBeSettled(s.Config)
		if all := repository.Snapshots(); len(all) != 2 || all[1].Owner != "shop" || all[1].Files()["shop-media/photo"] != "monday" {
			t.Fatalf("the repository has %v", all)
		}

		recovered, _ := BackedUpShop(t, repository, "restore", "latest")
		recovered.HasUpload("photo", "monday tuesday")
		recovered.MustBeSettled(recovered.Config)
	})
}

func TestBackupNowPrunesNothingFromBeforeAnAccident(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s, o := BackedUpShop(t, backuptest.NewRepository())
		o.Keep(Values{"daily": 4})
		for _, letter := range []string{"a", "b", "c", "d", "e"} {
			s.Upload("photo", letter)
			s.Must(o.Night())
		}
		for _, accident := range []string{"1", "2"} {
			s.Upload("photo", accident)
			o.Pass(time.Hour)
			s.Must(o.BackUpNow())
		}
		o.HasPhotos("abcde12", "abcde1", "abcde", "abcd", "abc", "ab")

		s.Upload("photo", "f")
		for range 3 {
			s.Must(o.Night())
		}
		o.HasPhotos("abcde12f", "abcde12f", "abcde12f", "abcde12", "abcde")
	})
}

func TestRewrittenBackupsStayAndAreRestored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := BackedUpShop(t, repository)
		s.Upload("film.mkv", "large")
		for _, letter := range []string{"a", "b"} {
			s.Upload("photo", letter)
			s.Must(o.Night())
		}
		repository.Rewrite("film.mkv")

		s, o = BackedUpShop(t, repository, "restore", "latest")
		o.Keep(Values{"last": 30})
		s.Upload("film.mkv", "large")
		s.Upload("photo", "c")
		s.Must(o.Night())
		repository.Rewrite("film.mkv")
		o.Pass(30 * 24 * time.Hour)
		s.Upload("photo", "d")
		s.Must(o.Night())
		o.HasPhotos("abcd", "abc", "ab", "a")
	})
}

func TestARetaggedBackupStaysAndIsRestoredByItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := BackedUpShop(t, repository)
		o.Keep(Values{"last": 1})
		s.Upload("photo", "a")
		s.Must(o.Night())
		repository.SetTags(repository.Snapshots()[0].ID, "mine")
		id := repository.Snapshots()[0].ID

		recovered := NewShop(t)
		recovered.RunningOffsite(repository)
		Mentions(t, recovered.Apply(BackedUp(recovered.Config, "restore", "latest")), "has lost the tag", id)
		recovered.MustApply(BackedUp(recovered.Config, "restore", id))
		recovered.HasUpload("photo", "a")

		s.Upload("photo", "b")
		o.Pass(30 * 24 * time.Hour)
		s.Must(o.Night())
		o.HasPhotos("ab", "a")
	})
}

func TestABackupThatHasFailedIsNeverLatestAndEndsAfterTwoDays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		repository := backuptest.NewRepository()
		s, o := BackedUpShop(t, repository)
		s.Upload("photo", "a")
		s.Must(o.Night())
		repository.FailToRead("photo")
		if err := o.Night(); err == nil {
			t.Fatal("the backup has succeeded without a file")
		}
		repository.FailToRead("")
		recovered, _ := BackedUpShop(t, repository, "restore", "latest")
		recovered.HasUpload("photo", "a")

		o.Keep(Values{"last": 30}) // the new agent knows what the former one has seen
		s.Must(o.Night())
		o.HasPhotos("a", "", "a")
		o.Pass(24 * time.Hour)
		s.Must(o.Night())
		o.HasPhotos("a", "a", "a")
	})
}

func TestANewProviderReplacesItsAgentAndNothingElse(t *testing.T) {
	t.Parallel()
	for name, program := range map[string]string{"of another build": "0123abcd", "of a release that recorded none": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s, o := BackedUpShop(t, backuptest.NewRepository())
				s.Must(o.Night())
				s.Must(s.Incus.Edit(TheAgent, func(i *incus.Instance) {
					var settings backup.Settings
					s.Must(json.Unmarshal([]byte(i.Config[app.KeyAgent]), &settings))
					settings.ProgramDigest = program
					text, err := json.Marshal(settings)
					s.Must(err)
					i.Config[app.KeyAgent] = string(text)
				}))
				var started []string
				s.Incus.OnStart = func(i incus.Instance) error {
					started = append(started, i.Name)
					return nil
				}

				o.MustNot("refresh", o.Refresh())
				o.Expect("status", "outdated")
				o.Plan(o.Config).Expect(t, "id", "default/offsite")
				s.MustBeSettled(s.Config)
				o.MustApply(o.Config)
				o.MustBeSettled(o.Config)
				s.MustBeSettled(s.Config)
				if !slices.Equal(started, []string{TheAgent}) {
					t.Errorf("the apply has started %q, want only the agent", started)
				}
			})
		})
	}
}

func TestAgentIsCreatedAfterAKillAndAReboot(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *Offsite { return NewShop(t).NewOffsite(backuptest.NewRepository()) }
	AfterEachWrite(t, 1, setUp, func(o *Offsite, write int) bool {
		if !o.KilledAt(write, o.Config) {
			return true
		}

		o.Must(o.Incus.Reboot())
		o.MustApply(o.Config)
		o.MustBeSettled(o.Config)
		return false
	})
}

func TestPlanNoticesSecretsThatTheAgentLacks(t *testing.T) {
	t.Parallel()
	const password, key, file = "RESTIC_PASSWORD", "AWS_SECRET_ACCESS_KEY", "/root/.ssh/id_ed25519"
	o := NewStackWorld(t).NewOffsite(backuptest.NewRepository())
	secrets := Values{password: "canary-1", key: "canary-2", file: "canary-3"}
	o.MustApply(With(o.Config, "secrets_wo", secrets))
	for _, c := range []struct {
		secrets any
		want    []string
	}{
		{secrets, nil},
		{Later{}, nil},
		{With(secrets, password, Later{}), nil},
		{With(secrets, file, Later{}), nil},
		{With(secrets, password, "canary-4"), []string{"Backup password differs", "differ in RESTIC_PASSWORD,", "backup-offsite -- backup restic key add"}},
		{With(secrets, key, "canary-4"), []string{"Backup secrets differ", "differ in " + key + ","}},
		{With(secrets, file, "canary-4"), []string{"Backup secrets differ", "differ in " + file + ","}},
		{With(secrets, "MORE", "canary-4"), []string{"Backup secrets differ", "differ in MORE,"}},
		{Values{password: "canary-1"}, []string{"Backup secrets differ", "differ in " + key + ", " + file + ","}},
	} {
		planned := o.Plan(With(o.Config, "secrets_wo", c.secrets))
		Mentions(t, planned.Diagnostics, c.want...)
		said := Texts(planned.Diagnostics)
		if !planned.Empty(o.TestResource) || (said == "") != (c.want == nil) || strings.Contains(said+string(planned.Private), "canary") {
			t.Errorf("with %v, want an empty plan and a warning with %q, but no secret:\n%s", c.secrets, c.want, said)
		}
	}

	changed := With(With(o.Config, "secrets_wo", With(secrets, password, "canary-4")), "secrets_wo_version", 2)
	Mentions(t, o.Apply(changed), "RESTIC_PASSWORD is wrong")
	o.Repository.AddKey("canary-4")
	o.MustApply(changed)
	if said := Texts(o.Plan(changed).Diagnostics); said != "" {
		t.Errorf("the plan still warns:\n%s", said)
	}
}
