package backup

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestSilenceIsAFailure(t *testing.T) {
	created := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	const good = `{"repository": "/a", "began": "2026-01-05T03:30:01Z", "good": "2026-01-05T03:30:01Z"}`
	for name, c := range map[string]struct {
		state, status string
		hours         time.Duration // since the agent was created
		want          string
	}{
		"before the first night":   {incus.StatusRunning, "", 21, ""},
		"no first backup":          {incus.StatusRunning, "", 22, OverdueTitle},
		"while the next one lasts": {incus.StatusRunning, good, 4*24 + 21, ""},
		"a night is missed":        {incus.StatusRunning, good, 4*24 + 22, OverdueTitle},
		"the agent is stopped":     {incus.StatusStopped, good, 4 * 24, OverdueTitle},
		"a failure":                {incus.StatusRunning, `{"repository": "/a", "error": "full"}`, 1, FailedTitle},
		"of a former repository":   {incus.StatusRunning, `{"repository": "/b", "good": "2026-01-05T03:30:01Z"}`, 4 * 24, OverdueTitle},
	} {
		agents := Agents{{
			Instance: incus.Instance{Name: "backup-a", Status: c.state, CreatedAt: created, Config: map[string]string{"user.backup.shop": c.status}},
			Settings: Settings{Instance: "backup-a", Repository: "/a", Schedule: "30 4 * * *", TimeZone: "Europe/Berlin"},
		}}
		got := ""
		for _, w := range agents.Warnings("shop", created.Add(c.hours*time.Hour)) {
			got += w.Title
		}
		if got != c.want {
			t.Errorf("%s: the plan warns %q, want %q", name, got, c.want)
		}
	}
}
