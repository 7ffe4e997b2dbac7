//go:build lab

package acceptance_test

import (
	"io"
	"log"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// clockAhead is the time of the machine, plus what a test has skipped.
type clockAhead struct {
	retry.SystemClock
	skipped time.Duration
}

// Now implements retry.Clock.
func (c *clockAhead) Now() time.Time { return time.Now().Add(c.skipped) }

// outlastTheMonitor lets a monitor look for a day: each minute for 200 minutes, and then each quarter of an hour. Transmission 3 refuses
// everybody after 100 requests without its password, so the owner's login counts ours.
func outlastTheMonitor(r *trial) {
	const allowed, ofCreation = 99, 1

	client, err := incus.New(incus.Config{Address: "unix://" + r.Socket(), Project: r.project})
	if err != nil {
		r.t.Fatal(err)
	}
	defer client.Close()
	clock := &clockAhead{}
	settings := backup.Settings{Project: r.project, LockProject: r.project}
	m := monitor.New(backup.Secrets{Settings: settings}, monitor.Env{Incus: client, Clock: clock, Log: log.New(io.Discard, "", 0)})

	for clock.skipped < 24*time.Hour {
		m.Round(r.t.Context())
		clock.skipped += time.Minute
		if clock.skipped > 200*time.Minute {
			clock.skipped += 14 * time.Minute
		}
	}

	for n := range allowed - ofCreation {
		if _, err := call(r.site(), ""); err == nil || !strings.Contains(err.Error(), "401") {
			r.t.Fatalf("request %d without the password: %v", n+1, err)
		}
	}
	r.get("/transmission/web/")
}
