package nightly

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

const reportHeading = app.NightHeading + "Report\n"

// openLog opens the log of today, and deletes those that are older than 30 days.
func openLog(folder string) (*os.File, error) {
	logs := filepath.Join(folder, app.NightFolder)
	if err := os.Mkdir(logs, app.NightFolderMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}

	entries, _ := os.ReadDir(logs) // an old log does no harm
	for _, entry := range entries {
		if day, err := time.Parse(app.NightLogName, entry.Name()); err == nil && time.Since(day) > 31*24*time.Hour {
			_ = os.Remove(filepath.Join(logs, entry.Name()))
		}
	}
	return os.OpenFile(filepath.Join(logs, time.Now().Format(app.NightLogName)), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
}

// lastReport returns the newest report in the logs; empty for none.
func lastReport(folder string) string {
	logs := filepath.Join(folder, app.NightFolder)
	entries, _ := os.ReadDir(logs) // without them, each hold is new
	for _, entry := range slices.Backward(entries) {
		name := filepath.Join(logs, entry.Name())
		if !app.IsNightLog(name) {
			continue
		}

		text, _ := os.ReadFile(name)
		if at := strings.LastIndex(string(text), "\n"+reportHeading); at >= 0 {
			report, _, _ := strings.Cut(string(text[at+1:]), "\n"+app.NightHeading+"2") // a later run that was killed
			return report
		}
	}
	return ""
}
