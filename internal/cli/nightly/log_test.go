package nightly

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestOnlyOldLogsAreDeleted(t *testing.T) {
	logOf := func(daysAgo int) string { return time.Now().AddDate(0, 0, -daysAgo).Format(time.DateOnly) + ".log" }
	for name, stays := range map[string]bool{logOf(0): true, logOf(29): true, logOf(33): false, "notes.txt": true} {
		folder := t.TempDir()
		file := filepath.Join(folder, "logs", name)
		if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("text"), 0o600)); err != nil {
			t.Fatal(err)
		}

		log, err := openLog(folder)
		if err != nil {
			t.Fatal(err)
		}
		_ = log.Close()
		if text, _ := os.ReadFile(file); (string(text) == "text") != stays {
			t.Errorf("%s has %q; it should stay: %t", name, text, stays)
		}
	}
}
