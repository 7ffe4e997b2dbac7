package backup

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestWhenTheLogIsAProblem(t *testing.T) {
	t.Parallel()
	now := hour(12)
	ago := func(minutes time.Duration) time.Time { return now.Add(-minutes * time.Minute) }
	for name, c := range map[string]struct {
		status  Status
		started time.Time // zero if the database is stopped
		want    string
	}{
		"it is up to date":          {Status{Began: now, LastSuccess: ago(1)}, ago(60), ""},
		"an upload has failed":      {Status{Began: now, LastSuccess: ago(2), Error: "refused"}, ago(60), ""},
		"uploads keep failing":      {Status{Began: now, LastSuccess: ago(6), Error: "refused"}, ago(60), LogBehindTitle},
		"also after a restart":      {Status{Began: now, LastSuccess: ago(6), Error: "refused"}, ago(1), LogBehindTitle},
		"the first one has failed":  {Status{Began: now, Error: "refused"}, ago(1), ""},
		"none has ever succeeded":   {Status{Began: now, Error: "refused"}, ago(6), LogBehindTitle},
		"the agent is silent":       {Status{Began: ago(6), LastSuccess: ago(6)}, ago(60), LogBehindTitle},
		"the server was off":        {Status{Began: ago(60), LastSuccess: ago(60)}, ago(1), ""},
		"the database is stopped":   {Status{Began: ago(60), LastSuccess: ago(60)}, time.Time{}, ""},
		"the agent is an older one": {Status{}, ago(60), ""},
		"wal_level is minimal":      {Status{Began: now, Log: LogStatus{Off: "wal_level is minimal"}}, ago(60), ""},
		"a backup is under way":     {Status{Began: now, LastSuccess: now, Log: LogStatus{NeedsBackupSince: ago(1)}}, ago(60), ""},
		"no backup ends the gap":    {Status{Began: now, LastSuccess: now, Log: LogStatus{NeedsBackupSince: ago(6)}}, ago(60), LogGapTitle},
		"nothing can be deleted":    {Status{Began: now, LastSuccess: now, Log: LogStatus{Surplus: maxSurplus + 1}}, ago(60), LogSurplusTitle},
	} {
		text, _ := json.Marshal(c.status)
		var agent Agent
		agent.Config = map[string]string{logPrefix + "db": string(text)}
		db := incus.Instance{LastUsedAt: c.started}
		db.Config = map[string]string{app.KeyType: "postgres", app.KeyBackup: `{"to":"offsite"}`}
		if !c.started.IsZero() {
			db.Status = incus.StatusRunning
		}

		got := ""
		for _, w := range (Agents{agent}).LogWarnings("db", []incus.Instance{db}, now) {
			got += w.Title
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
