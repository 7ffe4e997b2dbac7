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

// The network helper is a background process of the launcher, which runs next to the program (process 1). It implements the parts of Compose's network_mode
// that need a running process: forwarding loopback ports to other services (relay.go), and sharing a network namespace between services
// (shared_network.go).

// networkHelperCommand is the subcommand that runs the network helper.
const networkHelperCommand = "network"

// startNetworkHelper starts the network helper if the service needs it, and blocks until the helper signals that the program may start.
func startNetworkHelper(n launcher.Network) error {
	sharesNamespace := n.Lends != "" || n.JoinedInstance != "" // as its owner, or by joining it
	if len(n.LocalPorts) == 0 && !sharesNamespace {
		return nil
	}

	ready, helperStdout, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()

	helper := exec.Command(launcher.Path, networkHelperCommand)
	helper.Stdout = helperStdout
	helper.Stderr = os.Stderr
	helper.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(helper.Start(), helperStdout.Close()); err != nil {
		return fmt.Errorf("could not start the process for the network: %w", err)
	}

	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return errors.New("the process for the network has ended")
	}
	return nil
}

// runNetworkHelper is the main function of the network helper. It prints a newline when the program may start, and returns only after an error.
func runNetworkHelper(s launcher.Settings) error {
	ready := func() { fmt.Println() }
	if s.Network.JoinedInstance != "" {
		return followOwner(s, ready)
	}

	for _, ports := range s.Network.LocalPorts {
		startRelay(ports)
	}
	ready()
	if s.Network.Lends != "" {
		return serveJoiners(s.JoinCheck)
	}
	// Keep the process alive for the goroutines of the relays.
	for {
		time.Sleep(time.Hour)
	}
}
