//go:build linux

// Command link is the only process of a link; see package link. With an argument, it is a client of that process.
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
		err = ask(os.Args[1])
	default:
		err = errors.New("usage: " + link.Program + " " + link.ReadStatus)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// serve returns when Incus stops the container, or when a part of the link fails. Incus then starts it again.
func serve() error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, unix.SIGPWR, unix.SIGTERM, unix.Signal(37)) // LXC sends SIGRTMIN+3 to an init that catches it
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
			runtime.GC() // a burst leaves hundreds of megabytes in pools, which survive one collection
			debug.FreeOSMemory()
		}
	}
}
