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

// rotateLog keeps the log of this run short. LXC appends to its file, so a hole at the beginning frees the space and loses no new line.
// It returns if the instance has no log.
func rotateLog() {
	files, _ := filepath.Glob(launcher.LogFolder + "/*.log")
	for _, name := range files {
		if file, err := os.OpenFile(name, os.O_WRONLY, 0); err == nil { // the files of runs that have ended belong to the server
			go keepShort(file)
		}
	}
}

func keepShort(file *os.File) {
	defer file.Close()
	for cut := int64(0); ; time.Sleep(2 * time.Second) {
		var info unix.Stat_t
		if unix.Fstat(int(file.Fd()), &info) != nil || info.Nlink == 0 {
			return
		}
		if info.Size < cut { // LXC has emptied it
			cut = 0
		}
		if info.Size-cut < launcher.LogKept*3/2 {
			continue
		}

		cut = info.Size - launcher.LogKept
		if err := unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, cut); errors.Is(err, unix.EOPNOTSUPP) {
			cut = 0
			note("empty the log", file.Truncate(0))
		}
	}
}
