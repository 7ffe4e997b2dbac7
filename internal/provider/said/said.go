// Package said remembers which warnings a command of the CLI has got. `terraform apply` starts the provider several times, and plans each change
// twice, but no request tells the second plan from the first.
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

// lifetime limits how long a later command with the same process ID could be taken for an earlier one, on other systems than Linux.
const lifetime = time.Hour

// Folder has an empty file for each warning, named by its digest. The empty Folder remembers nothing.
type Folder string

// ToParent returns the Folder of the process that has started this one. It deletes those of earlier commands.
func ToParent() Folder {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	all := filepath.Join(cache, "homelabops", "warnings")
	entries, _ := os.ReadDir(all) // it may not exist yet
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > lifetime {
			_ = os.RemoveAll(filepath.Join(all, entry.Name())) // the next command tries again
		}
	}
	return Folder(filepath.Join(all, digest(fmt.Sprint(os.Getppid(), startOf(os.Getppid())))))
}

// startOf returns when Linux has started a process; empty on other systems. In a container, each command may have the same process ID.
func startOf(process int) string {
	const startTime = 19 // its index among the fields after the name
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", process))
	fields := strings.Fields(string(stat)[strings.LastIndex(string(stat), ")")+1:])
	if len(fields) <= startTime {
		return ""
	}
	return string(boot) + fields[startTime]
}

func digest(text string) string { return fmt.Sprintf("%.16x", sha256.Sum256([]byte(text))) }

// Repeats remembers a text, and reports whether it was known. If the folder can't be written, each text is new.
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
