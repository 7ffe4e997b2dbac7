//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// startLogTrimming limits the size of the log file that LXC writes the program's output to, in the background. It does nothing if the instance has no log.
func startLogTrimming() {
	files, _ := filepath.Glob(launcher.LogFolder + "/*.log")
	for _, name := range files {
		// Only the current log can be opened for writing, because the logs of earlier starts belong to the server.
		if file, err := os.OpenFile(name, os.O_WRONLY, 0); err == nil {
			go trimLog(file)
		}
	}
}

// trimLog regularly discards all but the last launcher.LogKept bytes of a file, until the file is deleted. It punches a hole at the beginning, which frees
// the space without losing lines that LXC appends meanwhile. If the file system doesn't support holes, it empties the file instead.
func trimLog(file *os.File) {
	defer file.Close()
	for holeEnd := int64(0); ; time.Sleep(2 * time.Second) {
		var info unix.Stat_t
		if unix.Fstat(int(file.Fd()), &info) != nil || info.Nlink == 0 {
			return
		}
		if info.Size < holeEnd { // LXC has emptied the file
			holeEnd = 0
		}
		if info.Size-holeEnd < launcher.LogKept*3/2 { // trim only once the excess is half of LogKept
			continue
		}

		holeEnd = info.Size - launcher.LogKept
		if err := unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, holeEnd); errors.Is(err, unix.EOPNOTSUPP) {
			holeEnd = 0
			warnOnError("empty the log", file.Truncate(0))
		}
	}
}
