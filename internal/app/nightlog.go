package app

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"time"
)

// The nightly job writes into the folder of a configuration, which a Compose file may mount.
const (
	NightFolder     = "logs"
	NightFolderMode = 0o700
	NightLogName    = time.DateOnly + ".log" // a layout
	NightHeading    = "--- "                 // begins each section of a log
)

// IsNightlyLog reports whether the nightly job has written a file.
func IsNightlyLog(path string) bool {
	_, err := time.Parse(NightLogName, filepath.Base(path))
	if err != nil || filepath.Base(filepath.Dir(path)) != NightFolder {
		return false
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false
	}

	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }()
	start, _ := io.ReadAll(io.LimitReader(file, 64)) // what can't be read is not ours
	return bytes.HasPrefix(start, []byte(NightHeading)) && bytes.Contains(start, []byte(": terraform "))
}

// IsNightlyFolder reports whether the nightly job has created a folder, and nothing else is in it.
func IsNightlyFolder(path string) bool {
	info, err := os.Stat(path)
	if err != nil || info.Name() != NightFolder || info.Mode().Perm() != NightFolderMode {
		return false
	}

	entries, _ := os.ReadDir(path)
	for _, entry := range entries {
		if !IsNightlyLog(filepath.Join(path, entry.Name())) {
			return false
		}
	}
	return len(entries) > 0
}
