package postgres

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestMajorUpgradeRefusals(t *testing.T) {
	check := func(err error, want string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	a := newSingle(t, nil)
	upgrade := func() error {
		_, err := Renderer{}.CheckUpgrade(t.Context(), renderer.Cluster{App: a})
		return err
	}
	check(upgrade(), "the upgrade needs exactly one primary, but the App has 0")
	a.Volumes[0].Existing = "mine"
	check(upgrade(), "must be on a volume that the App created")
	a.Volumes = nil
	check(upgrade(), "must be on a volume that the App created")

	check(facts{Rules: singleRulesPath, Slots: []string{BackupSlotPrefix + "offsite"}}.check(a), "<nil>")
	check(facts{Rules: "/etc/mine.conf"}.check(a), "Remove `hba_file`")
	a.Container.Command = []string{"postgres"}
	check(facts{Rules: singleRulesPath}.check(a), "Remove `command`")

	a.Name, a.Upstreams = "pg-db", map[string]renderer.Upstream{"dcs": {App: "dcs"}}
	check(facts{Rules: dataDir(a) + "/pg_hba.conf"}.check(a), "<nil>")
	check(facts{Slots: []string{"pg_db_1_g0", "pg_db_backup", "pg_db_m2_g3"}}.check(a), "would be lost: pg_db_backup. Drop")
}
