package app

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"time"
)

// The nightly job runs Terraform unattended, and writes its logs into the folder of the Terraform configuration. A Compose file may mount that folder
// too. This file recognizes the job's logs, so that they aren't mistaken for files of the Compose project.

// Location and format of the nightly job's logs.
const (
	NightFolder     = "logs"
	NightFolderMode = 0o700
	NightLogName    = time.DateOnly + ".log" // the file name, as a layout for time.Format
	NightHeading    = "--- "                 // begins each section of a log
)

// IsNightlyLog reports whether the file at path is a log of the nightly job, judging by its folder, its name and its first bytes.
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
	start, _ := io.ReadAll(io.LimitReader(file, 64)) // a file that can't be read doesn't count as a log
	// A log begins with a heading that names a Terraform command.
	return bytes.HasPrefix(start, []byte(NightHeading)) && bytes.Contains(start, []byte(": terraform "))
}

// IsNightlyFolder reports whether path is a folder that the nightly job has created, and that contains its logs and nothing else.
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
