package provider_test

import (
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func TestBackupRefusesBadInput(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.backup()
	good := values{
		"name": "offsite", "repository": "sftp://user@nas:22/homelab", "schedule": "30 3 * * *", "time_zone": "Europe/Berlin",
		"secrets_wo": values{"RESTIC_PASSWORD": "canary", "/root/.ssh/id_ed25519": "canary"}, "secrets_wo_version": 1,
	}
	w.mustNot("validate", r.validate(good))
	says(t, r.plan(good).diagnostics, "Change refused", "incus config set core.https_address")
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
		{"keep", values{"dayly": 7}, "Its keys are"}, {"keep", values{"daily": 0}, "at least 1"}, {"keep", values{}, "keep is empty"},
		{"secrets_wo", values{"PASSWORD": "canary"}, "lacks RESTIC_PASSWORD"}, {"secrets_wo", values{"RESTIC_PASSWORD": ""}, "is empty"},
		{"check", values{"every": "weekly"}, "not an interval"}, {"check", values{"every": "7d", "read": "5"}, "whole percentage"},
		{"upload_limit", "100", "Write a size from"},
		{"environment", values{"RESTIC_REPOSITORY": "/tmp"}, "another argument sets it"},
	} {
		found := r.validate(with(good, c.argument, c.value))
		if says(t, found, "Invalid backup", c.want); strings.Contains(texts(found), "canary") {
			t.Errorf("the error has a secret: %s", texts(found))
		}
	}
}

func TestPlanSaysWhatABackupLacks(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	s.mustApply(s.config)
	config := func(key, value string) values {
		return with(s.config, "backup", with(values{"to": "default/offsite"}, key, value))
	}
	s.plan(config("to", "offsite")).expect(t, "rollout_plan.strategy", "in-place")
	says(t, s.apply(config("to", "offsite")), "Change refused", `no homelabops_backup named "offsite"`)
	says(t, s.plan(config("to", "other/offsite")).diagnostics, "Change refused", "Each project needs its own")
	says(t, s.validate(config("drill_every", "monthly")), "Invalid backup", "is not an interval")
	says(t, s.validate(config("from", "blog")), "Invalid backup", "the argument restore")
	s.write("compose.yaml", strings.Replace(shopFile, "[db:/data]", "[db:/data, /srv/photos:/photos:ro, /srv/dumps:/dumps]", 1))
	mentions(t, s.plan(config("to", "offsite")).diagnostics, "Not in the backup", "folder /srv/dumps of the host, folder /srv/photos of the host")

	slow := newShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	says(t, slow.plan(config("to", "offsite")).diagnostics, "Change refused", "To accept that, set backup.max_pause")
	slow.mustNot("plan", slow.plan(config("max_pause", "10m")).diagnostics)

	etcd := values{"name": "etcd", "type": "etcd", "image": "web/1.0.0", "version": "3.5.16", "replicas": "3", "backup": values{"to": "offsite"}}
	mentions(t, s.app().plan(etcd).diagnostics, "Change refused", "its instances form a cluster")
}

func TestCopiesInADirPoolAreReadOnlyOnceAMonth(t *testing.T) {
	t.Parallel()
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	o := s.runningOffsite(backuptest.NewRepository())
	o.agents.ClonesAreCopies = true
	s.mustApply(backedUp(s.config, "max_pause", "10m"))
	s.incus.Append("shop-web", "/media/photo", "pixels")
	for night, c := range []struct {
		daysBefore int
		flag       string
	}{{0, "--force"}, {0, "--ignore-inode"}, {27, "--ignore-inode"}, {1, "--force"}, {0, "--ignore-inode"}} {
		s.pass(time.Duration(c.daysBefore) * 24 * time.Hour)
		s.must(o.night())
		if call := o.repository.Calls("backup")[night]; !strings.Contains(call, c.flag) {
			t.Errorf("backup %d lacks %s: %s", night+1, c.flag, call)
		}
	}
}
