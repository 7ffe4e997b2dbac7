//go:build linux

// Command standin is a minimal substitute for software that Debian doesn't have. It implements only the functions that
// tests of rollouts need. The name of the program file selects the software:
//
//	agent   an agent with a heartbeat, which can be broken in several ways
//	alloy   Grafana Alloy: ready check, reload, and rejection of invalid configuration
//
// It imports only the standard library, because it is compiled outside of the module.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGPWR)
	defer stop()
	var err error
	switch software := filepath.Base(os.Args[0]); software {
	case "agent":
		err = runAgent(ctx, os.Args[1:])
	case "alloy":
		err = runAlloy(ctx, os.Args[1:])
	default:
		err = fmt.Errorf("unknown program name %q: use agent or alloy", software)
	}
	if err != nil {
		log.Fatal("Error: ", err)
	}
}

// serve handles requests until the context ends, then completes open requests.
func serve(ctx context.Context, address string, handler http.Handler) error {
	server := &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	bounded, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := server.Shutdown(bounded); err != nil && !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
