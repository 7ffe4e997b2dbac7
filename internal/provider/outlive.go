package provider

import (
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"
)

// outliveCLI keeps the provider alive if the Terraform CLI dies, so that the changes in progress, which are then cancelled, can roll back or finish. The
// CLI dies after a hangup, or after a Ctrl-C that ends the program which reads its output.
//
// activeChanges counts the changes in progress. After the CLI's death or a SIGTERM, the provider exits when the count is zero.
func outliveCLI(activeChanges *atomic.Int64) {
	signal.Ignore(syscall.SIGHUP, syscall.SIGPIPE) // the log is a pipe to the CLI, so writing to it may raise SIGPIPE
	terminate := make(chan os.Signal, 1)
	signal.Notify(terminate, syscall.SIGTERM)

	cliPID := os.Getppid()
	go func() {
		for {
			select {
			case <-terminate: // the CLI also receives the signal, and cancels the changes
			case <-time.After(time.Second):
				if os.Getppid() == cliPID { // the parent process changes when the CLI dies
					continue
				}
			}
			if activeChanges.Load() == 0 {
				os.Exit(1)
			}
		}
	}()
}
