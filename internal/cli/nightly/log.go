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

// toldPrefix begins the line of a hold whose report was delivered.
const toldPrefix = app.NightHeading + "Told: "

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

// toldHolds returns the holds in all logs, because a night without its registry knows of none.
func toldHolds(folder string) (all []string) {
	logs := filepath.Join(folder, app.NightFolder)
	entries, _ := os.ReadDir(logs) // without them, each hold is new
	for _, entry := range entries {
		name := filepath.Join(logs, entry.Name())
		if !app.IsNightlyLog(name) {
			continue
		}

		text, _ := os.ReadFile(name)
		for line := range strings.Lines(string(text)) {
			if hold, isTold := strings.CutPrefix(line, toldPrefix); isTold {
				all = append(all, strings.TrimSpace(hold))
			}
		}
	}
	return all
}
