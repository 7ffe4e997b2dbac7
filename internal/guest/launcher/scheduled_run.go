//go:build linux

package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// scheduledRun is the program of a job that the scheduler has started. Its output goes to the log.
type scheduledRun struct {
	pid    int
	output *os.File
	copied chan struct{} // closed at the end of the output
	tail   []byte
}

// maxTail limits the output that is kept for the report of a failure, in bytes. Even if JSON has to escape each byte, it fits into jobFileSize.
const maxTail = 2000

func startScheduledRun(s launcher.Settings) (*scheduledRun, error) {
	output, writer, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()

	r := &scheduledRun{output: output, copied: make(chan struct{})}
	go func() {
		defer close(r.copied)
		defer output.Close()
		_, _ = io.Copy(r, output) // it ends with an error if lastOutput gives up
	}()
	r.pid, err = syscall.ForkExec(launcher.Path, commandOfRun(s, nil), &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, writer.Fd(), writer.Fd()}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Write implements io.Writer. It never fails, because the program must not die of a full log.
func (r *scheduledRun) Write(data []byte) (int, error) {
	_, _ = os.Stdout.Write(data)
	r.tail = append(r.tail, data...)
	r.tail = r.tail[max(len(r.tail)-maxTail-1, 0):]
	return len(data), nil
}

// lastOutput returns the last complete lines of the program, which must have ended. A part of a line could have a part of a secret, which nothing would
// recognize and hide.
func (r *scheduledRun) lastOutput() string {
	_ = r.output.SetReadDeadline(time.Now().Add(time.Second)) // fails if the output has ended already
	<-r.copied
	if len(r.tail) > maxTail {
		_, r.tail, _ = bytes.Cut(r.tail, []byte("\n"))
	}
	return string(r.tail)
}

// In Docker, each run has a new container. Here the runs share a root disk, so at least the files in /tmp are removed after each run: a lock file there
// would block the next run, and other files would fill the disk.

// removeTemporaries removes the files in /tmp that were created since a run began. It leaves /tmp alone if that is a mount, because a volume may hold data.
func removeTemporaries(began time.Time) {
	if link, _ := os.Readlink("/tmp"); link != "" || isMountPoint("/tmp") {
		return
	}
	const clockTick = 10 * time.Millisecond // the times of files lag by up to this much
	files, _ := filepath.Glob("/tmp/*")
	for _, file := range files {
		var stat unix.Statx_t // its Btime stays zero after an error, and on a file system without that time
		_ = unix.Statx(unix.AT_FDCWD, file, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME, &stat)
		if created := time.Unix(stat.Btime.Sec, int64(stat.Btime.Nsec)); created.Add(clockTick).After(began) && !hasMountAtOrBelow(file) {
			warnOnError("remove "+file, os.RemoveAll(file))
		}
	}
}

// hasMountAtOrBelow reports whether the program may have mounted something there.
func hasMountAtOrBelow(file string) bool {
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	plainPart, _, _ := strings.Cut(file, " ") // mountinfo escapes spaces
	return err != nil || bytes.Contains(mounts, []byte(" "+plainPart))
}
