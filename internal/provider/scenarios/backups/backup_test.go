package backups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestBackupRefusesBadInput(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.Backup()
	good := Values{
		"name": "offsite", "repository": "sftp://user@nas:22/homelab", "schedule": "30 3 * * *", "time_zone": "Europe/Berlin",
		"secrets_wo": Values{"RESTIC_PASSWORD": "canary", "/root/.ssh/id_ed25519": "canary"}, "secrets_wo_version": 1,
	}
	w.MustNot("validate", r.Validate(good))
	Says(t, r.Plan(good).Diagnostics, "Change refused", "incus config set core.https_address")
	for _, c := range []struct {
		argument string
		value    any
		want     string
	}{
		{"schedule", "nightly", "is not a schedule"}, {"schedule", "", "is not a schedule"}, {"schedule", "TZ=UTC", "is not a schedule"},
		{"schedule", "0 0 30 2 *", "never comes"}, {"schedule", "@every 0s", "shorter than"}, {"time_zone", "Berlin", "is not a time zone"},
		{"repository", "backups", "is not a repository"}, {"repository", "https://nas/homelab", "is not a repository"},
		{"repository", "/", "is not a repository"}, {"repository", "rest:http://user:canary@nas/", "contains a password"},
		{"repository", "rclone:nas:", "lacks rclone"}, {"ping_url", "canary", "must be a URL"},
		{"keep", Values{"dayly": 7}, "Its keys are"}, {"keep", Values{"daily": 0}, "at least 1"}, {"keep", Values{}, "keep is empty"},
		{"secrets_wo", Values{"PASSWORD": "canary"}, "lacks RESTIC_PASSWORD"}, {"secrets_wo", Values{"RESTIC_PASSWORD": ""}, "is empty"},
		{"check", Values{"every": "weekly"}, "not an interval"}, {"check", Values{"every": "7d", "read": "5"}, "whole percentage"},
		{"upload_limit", "100", "Write a size from"},
		{"environment", Values{"RESTIC_REPOSITORY": "/tmp"}, "another argument sets it"},
	} {
		found := r.Validate(With(good, c.argument, c.value))
		if Says(t, found, "Invalid backup", c.want); strings.Contains(Texts(found), "canary") {
			t.Errorf("the error has a secret: %s", Texts(found))
		}
	}
}

func TestFolderIsNoRepositoryForACluster(t *testing.T) {
	t.Parallel()
	o := NewWorld(t, HomeCluster...).NewOffsite(backuptest.NewRepository())
	Says(t, o.Plan(With(o.Config, "repository", "/mnt/usb")).Diagnostics, "Change refused", "each node of a cluster would have its own folder /mnt/usb")
}

func TestPlanSaysWhatABackupLacks(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.MustApply(s.Config)
	config := func(key, value string) Values {
		return With(s.Config, "backup", With(Values{"to": "default/offsite"}, key, value))
	}
	s.Plan(config("to", "offsite")).Expect(t, "rollout_plan.strategy", "in-place")
	Says(t, s.Apply(config("to", "offsite")), "Change refused", `no homelabops_backup named "offsite"`)
	Says(t, s.Plan(config("to", "other/offsite")).Diagnostics, "Change refused", "Each project needs its own")
	Says(t, s.Validate(config("drill_every", "monthly")), "Invalid backup", "is not an interval")
	Says(t, s.Validate(config("from", "blog")), "Invalid backup", "the argument restore")
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", "[db:/data, /srv/photos:/photos:ro, /srv/dumps:/dumps]", 1))
	refusal := s.Plan(config("to", "offsite")).Diagnostics
	Says(t, refusal, "Change refused", `folders = ["/srv/dumps"]`, `exclude = ["/srv/dumps"]`)
	Omits(t, refusal, `["/srv/photos"]`)
	s.Write("compose.yaml", ShopFile)

	slow := NewShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	Says(t, slow.Plan(config("to", "offsite")).Diagnostics, "Change refused", "To accept that, set backup.max_pause")
	slow.MustNot("plan", slow.Plan(config("max_pause", "10m")).Diagnostics)

	etcd := Values{"name": "etcd", "type": "etcd", "image": "web/1.0.0", "version": "3.5.16", "replicas": "3", "backup": Values{"to": "offsite"}}
	Mentions(t, s.App().Plan(etcd).Diagnostics, "Change refused", "its data is on no volume")

	k8s := Values{"name": "k8s", "type": "k8s-control-plane", "image": "web/1.0.0", "version": "1.33.4", "replicas": "3", "backup": Values{"to": "offsite"}}
	Mentions(t, s.App().Plan(k8s).Diagnostics, "Change refused", "its instances form a cluster")
}

func TestCopiesInADirPoolAreReadOnlyOnceAMonth(t *testing.T) {
	t.Parallel()
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	o := s.RunningOffsite(backuptest.NewRepository())
	o.Agents.ClonesAreCopies = true
	s.MustApply(BackedUp(s.Config, "max_pause", "10m"))
	s.Incus.Append("shop-web", "/media/photo", "pixels")
	for night, c := range []struct {
		daysBefore int
		flag       string
	}{{0, "--force"}, {0, "--ignore-inode"}, {27, "--ignore-inode"}, {1, "--force"}, {0, "--ignore-inode"}} {
		s.Pass(time.Duration(c.daysBefore) * 24 * time.Hour)
		s.Must(o.Night())
		if call := o.Repository.Calls("backup")[night]; !strings.Contains(call, c.flag) {
			t.Errorf("backup %d lacks %s: %s", night+1, c.flag, call)
		}
	}
}
