//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// The companion is a second process of the launcher. It looks after the network while the program, which stays process 1, runs.

// asCompanion is the command of the companion.
const asCompanion = "network"

// startCompanion returns when the program may start.
func startCompanion(n launcher.Network) error {
	if len(n.Local) == 0 && n.Lends == "" && n.Joins == "" {
		return nil
	}
	ready, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	companion := exec.Command(launcher.Path, asCompanion)
	companion.Stdout = theirs
	companion.Stderr = os.Stderr
	companion.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(companion.Start(), theirs.Close()); err != nil {
		return fmt.Errorf("could not start the process for the network: %w", err)
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return errors.New("the process for the network has ended")
	}
	return nil
}

// accompany is the companion. It returns only after an error.
func accompany(s launcher.Settings) error {
	ready := func() { fmt.Println() }
	if s.Network.Joins != "" {
		return follow(s, ready)
	}
	for _, ports := range s.Network.Local {
		relay(ports)
	}
	ready()
	if s.Network.Lends != "" {
		return lend(s.Check)
	}
	for {
		time.Sleep(time.Hour)
	}
}
