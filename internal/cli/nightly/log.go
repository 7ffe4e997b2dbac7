package nightly

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// reportedPrefix starts a log line that records a held update (an image build that the plan won't install yet) as reported to the user. Later runs
// read these lines, so that each held update counts as a problem only once.
const reportedPrefix = app.NightHeading + "Told: "

// openLog opens today's log for appending, and deletes the logs that are older than 30 days.
func openLog(folder string) (*os.File, error) {
	logs := filepath.Join(folder, app.NightFolder)
	if err := os.Mkdir(logs, app.NightFolderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}

	// A log is named after its day, and its age counts from the start of that day. Hence the limit of 31 days.
	entries, _ := os.ReadDir(logs) // deleting old logs is best effort
	for _, entry := range entries {
		if day, err := time.Parse(app.NightLogName, entry.Name()); err == nil && time.Since(day) > 31*24*time.Hour {
			_ = os.Remove(filepath.Join(logs, entry.Name()))
		}
	}
	return os.OpenFile(filepath.Join(logs, time.Now().Format(app.NightLogName)), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// readReportedHolds returns the held updates that earlier runs have reported. It reads all logs rather than only the latest, because a run that
// couldn't reach the registry records no held updates.
func readReportedHolds(folder string) (all []string) {
	logs := filepath.Join(folder, app.NightFolder)
	entries, _ := os.ReadDir(logs) // without logs, every held update counts as new
	for _, entry := range entries {
		name := filepath.Join(logs, entry.Name())
		if !app.IsNightlyLog(name) {
			continue
		}

		text, _ := os.ReadFile(name)
		for line := range strings.Lines(string(text)) {
			if hold, isReported := strings.CutPrefix(line, reportedPrefix); isReported {
				all = append(all, strings.TrimSpace(hold))
			}
		}
	}
	return all
}
