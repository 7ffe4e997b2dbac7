package provider_test

import (
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup/backuptest"
)

func TestRecoveryGivesBackTheVolumesThatNothingMounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newKeeping(t)
		o := s.runningOffsite(backuptest.NewRepository())
		s.keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		s.mustApply(backedUp(s.config))
		s.appends("shop-web", "/early/rows", "early")
		s.appends("shop-web", "/late/rows", "late")
		s.keeps("web 2-dropped volumes: ['named:/data', 'former:/late']")
		s.mustApply(backedUp(s.config))
		s.must(o.night())

		next := newKeeping(t)
		next.runningOffsite(o.repository)
		next.keeps("web 2-dropped volumes: ['named:/data']")
		config := backedUp(next.config, "restore", "latest")
		warns(t, next.plan(config).diagnostics, "Volume will not be mounted", "volume shop-former was in use")
		next.mustApply(config)
		next.mustBeSettled(config)

		next.keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		next.mustApply(config)
		next.sees("shop-web", "/early/rows", "early")
		next.sees("shop-web", "/late/rows", "late")
	})
}
