//go:build linux

// Command link is the only process in a link: a small container that runs on each node, attached to the bridge of a stack or of a homelabops_network. A
// link answers DNS queries for the names of replicas, and forwards packets for instances on other nodes through a tunnel to the links on those nodes, its
// peers. It finds the addresses on its own node with ARP, and reports them to its peers at every "pulse" (link.ScanInterval).
//
// With an argument, the command is a client that controls the running process. The imported package link (internal/app/link) contains the definitions that
// this command shares with the provider.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

func main() {
	log.SetPrefix("link: ")
	log.SetFlags(0)
	var err error
	switch {
	case os.Getpid() == 1:
		err = serve()
	case len(os.Args) == 2:
		err = runClient(os.Args[1])
	default:
		err = errors.New("usage: " + link.Program + " " + link.ReadStatus)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// serve runs the link. It returns when Incus stops the container, or when a part of the link fails. After a failure, Incus restarts the container.
func serve() error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGPWR, unix.SIGTERM, unix.Signal(37)) // 37 is SIGRTMIN+3, which LXC sends to an init process that catches it

	var settings link.Settings
	if err := json.Unmarshal([]byte(os.Getenv(link.Variable)), &settings); err != nil {
		return fmt.Errorf("could not read %s: %w", link.Variable, err)
	}
	n, err := newNode(settings)
	if err != nil {
		return err
	}

	for {
		select {
		case <-stop:
			return nil
		case err := <-n.failed:
			return err
		case <-time.After(time.Minute):
			runtime.GC() // a traffic burst leaves hundreds of megabytes in pools, which take two collections to free
			debug.FreeOSMemory()
		}
	}
}
