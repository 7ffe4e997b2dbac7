package life

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file injects faults into running instances between applies, and checks the alerts that the homelabops_monitor sends.

// Monitored is implemented by a Server that can run a homelabops_monitor. On other servers, the monitor is not tested.
type Monitored interface {
	// Listen runs the monitor for the given duration, and returns the reports that have arrived since the last call.
	Listen(time.Duration) []string
	// Afflict injects a fault into an instance, until cure is called. A Dead instance stays stopped until an apply starts it.
	Afflict(instance string, with Trouble) (cure func())
}

// Trouble is a fault of an instance. Its value is the text that follows the instance's name in the monitor's alert.
type Trouble string

// The faults that can be injected.
const (
	Dead     Trouble = "is stopped"
	Sick     Trouble = "is unhealthy"
	Crashing Trouble = "keeps crashing"
)

const (
	monitorType = "homelabops_monitor"
	// reportTimeout is how long the monitor may take to send a report.
	reportTimeout = 2 * time.Minute
	// flappingTimeout is the additional time allowed for resolving an alert from the third Sick fault on. The monitor may then consider the alert to be
	// flapping, and delay its resolution.
	flappingTimeout = 30 * time.Minute
)

func (l *life) monitorResource() []Resource {
	if _, monitored := l.server.(Monitored); !monitored {
		return nil
	}
	return []Resource{{Type: monitorType, Name: "monitor", Arguments: arguments{"name": "home", "ping_url": "https://ping.example.net/" + secretMarker}}}
}

// injectFault is an event that makes a random instance stop, turn unhealthy or crash repeatedly. The monitor must send exactly one alert, and must
// resolve it after the repair.
func (l *life) injectFault() bool {
	server, monitored := l.server.(Monitored)
	if !monitored {
		return false
	}
	l.applyUntilSuccess(Command{})
	l.checkReports("")

	serving := slices.DeleteFunc(l.observe().instances, func(i incus.Instance) bool { return !i.Running() || i.Config[app.KeyService] == "side" })
	if len(serving) == 0 {
		return true
	}
	victim, fault := pick(l, serving...).Name, pick(l, Dead, Sick, Crashing)
	headline := victim + " " + string(fault)
	l.t.Log(headline)

	cure := server.Afflict(victim, fault)
	l.checkReports(headline)
	if !l.openAlerts[headline] {
		l.t.Fatalf("the monitor has not reported that %s", headline)
	}
	l.checkReports(headline)

	cure()
	l.applyUntilSuccess(Command{})
	l.checkReports("")
	l.checkReports("") // a crash loop is only resolved once the instance has been up for longer than the loop lasted
	if fault == Sick {
		l.unhealthyCount++
	}
	for waited := time.Duration(0); l.unhealthyCount > 2 && l.openAlerts[headline] && waited < flappingTimeout; waited += reportTimeout {
		l.checkReports("")
	}
	if l.openAlerts[headline] {
		l.t.Fatalf("the monitor has not reported the end of %q", headline)
	}
	return true
}

// checkReports runs the monitor for reportTimeout, and checks that each new alert has a cause and that no report repeats an earlier one. injected is the
// headline that the currently injected fault should produce, or "".
func (l *life) checkReports(injected string) {
	server, monitored := l.server.(Monitored)
	if !monitored {
		return
	}

	for _, report := range server.Listen(reportTimeout) {
		l.t.Log("  ", report)
		_, text, _ := strings.Cut(report, "UTC: ")
		headline, _, _ := strings.Cut(strings.TrimSuffix(text, "."), ". ")
		begins := strings.HasPrefix(report, "PROBLEM")

		switch {
		case strings.Contains(report, secretMarker):
			l.t.Fatal("the report has a secret")
		case begins == l.openAlerts[headline]:
			l.t.Fatal("the report is no news")
		case begins && l.isTrueDataLossAlert(headline):
			l.dataLossAlerts[headline] = true
		case begins && headline != injected && !l.isExpectedAlert(headline):
			l.t.Fatal("the report has no cause")
		}
		l.openAlerts[headline] = begins
	}
}

// isExpectedAlert reports whether an alert is about a resource whose apply was interrupted, or whose backups the user expects to fail.
func (l *life) isExpectedAlert(headline string) bool {
	words := strings.FieldsFunc(headline, func(r rune) bool { return strings.ContainsRune(" -.", r) })
	return slices.ContainsFunc(words, func(name string) bool {
		key := keyOf(name)
		wasRemoved := l.fallback[key] != nil && l.home.find(key) == nil
		isBeingDestroyed := wasRemoved && strings.HasSuffix(headline, " was interrupted")
		lacksBackup := l.backupMayFail[key] || l.missedBackup[key]
		return l.interrupted[key] || isBeingDestroyed || (lacksBackup && words[0] == "backup")
	})
}

// isTrueDataLossAlert reports whether an alert says that a backup has lost data, and the newest backup indeed lacks a write from an earlier one. Whether
// that write was allowed to disappear is checked elsewhere. Such an alert stays open until the user accepts the loss.
func (l *life) isTrueDataLossAlert(headline string) bool {
	newest := map[string]*knownBackup{} // by repository
	for _, b := range l.backups {
		if !strings.HasSuffix(headline, " of "+b.Owner+" has lost most of its data") {
			continue
		}
		if newest[b.repository] == nil {
			newest[b.repository] = b
		}

		for text := range b.writes {
			if !newest[b.repository].writes[text] {
				return true
			}
		}
	}
	return false
}

// checkNoOpenAlerts checks that the monitor has resolved all alerts. It is called when all workloads are running and backed up.
func (l *life) checkNoOpenAlerts() {
	l.checkReports("")
	for _, headline := range slices.Sorted(maps.Keys(l.openAlerts)) {
		if l.openAlerts[headline] && !l.dataLossAlerts[headline] {
			l.t.Errorf("the monitor has not reported the end of %q", headline)
		}
	}
}
