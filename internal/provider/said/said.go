// Package said records which warnings the current Terraform command has already received, so that the provider doesn't repeat them.
//
// `terraform apply` plans each change twice, and nothing in a request distinguishes the second plan from the first. The command also starts the provider
// several times, so the record is kept on disk.
package said

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// lifetime is how long the folder of a command is kept after its last change. On systems other than Linux, this also limits how long a later command with
// the same process ID can be mistaken for an earlier command.
const lifetime = time.Hour

// Folder is the path of a directory that holds an empty file for each warning, named after the warning's hash. The Folder "" records nothing.
type Folder string

// ToParent returns the Folder for the parent process, which is the Terraform command. It also deletes the expired folders of earlier commands.
func ToParent() Folder {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}

	root := filepath.Join(cache, "homelabops", "warnings")
	entries, _ := os.ReadDir(root) // the directory may not exist yet
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > lifetime {
			_ = os.RemoveAll(filepath.Join(root, entry.Name())) // the next command tries again
		}
	}

	return Folder(filepath.Join(root, digest(fmt.Sprint(os.Getppid(), processStart(os.Getppid())))))
}

// processStart returns the boot ID and the start time of a process on Linux, and "" on other systems. The process ID alone doesn't identify a command,
// because in a container each command may get the same ID.
func processStart(pid int) string {
	const startTime = 19 // index of starttime among the fields of /proc/PID/stat that follow the program name
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat)[strings.LastIndex(string(stat), ")")+1:])
	if len(fields) <= startTime {
		return ""
	}
	return string(boot) + fields[startTime]
}

func digest(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text))) }

// Repeats records text, and reports whether it had been recorded before. If the folder can't be written, Repeats returns false, so that no warning is
// lost.
func (f Folder) Repeats(text string) bool {
	if f == "" || os.MkdirAll(string(f), 0o700) != nil {
		return false
	}
	file, err := os.OpenFile(filepath.Join(string(f), digest(text)), os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		_ = file.Close() // nothing was written
	}
	return errors.Is(err, fs.ErrExist)
}
