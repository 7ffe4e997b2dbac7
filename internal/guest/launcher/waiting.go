//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// This file is the second job of launcher.NATCleaner: it carries out each launcher.Wait.

// The events of F_NOTIFY. Unlike inotify, it has no quota that a hundred instances would use up.
const (
	notifyModify    = 0x2
	notifyCreate    = 0x4
	notifyRepeating = 0x80000000
)

// serveWaits watches the folder that Incus has for the instance. It returns only if it can't.
func serveWaits(folder string) error {
	changes := make(chan os.Signal, 1)
	signal.Notify(changes, unix.SIGIO)
	watched, err := unix.Open(folder, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	// Without an owner, Linux signals only a process whose first thread has made the request.
	if _, err := unix.FcntlInt(uintptr(watched), unix.F_SETOWN, os.Getpid()); err != nil {
		return err
	}
	if _, _, failure := unix.Syscall(unix.SYS_FCNTL, uintptr(watched), unix.F_NOTIFY, notifyModify|notifyCreate|notifyRepeating); failure != 0 {
		return failure
	}

	read := func() string {
		file, _ := os.ReadFile(filepath.Join(folder, "backup.yaml")) // Incus may be writing it, and a signal follows that
		return nat.WaitIn(file)
	}
	done := read() // by an earlier run
	for range changes {
		text := read()
		wait, isValid := launcher.ParseWait(text)
		if !isValid || text == done {
			continue
		}

		done = text
		for _, script := range nat.WaitScripts(wait, globalAddresses()) {
			noteWaitError(runNft(script))
		}
	}
	return nil
}

func runNft(script string) error {
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()

	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %.200s", err, output)
	}
	return nil
}

// noteWaitError writes to the output, which the hook appends to the log of the instance.
func noteWaitError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
