//go:build linux

// Command demo demonstrates the provider on a private Incus server. Its arguments select the demos, which run one after the other:
//
//	stack  rolls back a stack, which is a deployed Compose file; it must run inside tools/incus7
//	apps   updates a stateful and a stateless App while clients use them: first to a good version, then to a bad one that is rolled back
//
// The command deletes everything afterwards, unless KEEP=1 is set.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// demoTimeout is the timeout of the whole demo.
const demoTimeout = 10 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, demoTimeout)
	defer cancel()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	begin := time.Now()
	keep := os.Getenv("KEEP") == "1"
	l, started, err := openLab(ctx)
	if err != nil {
		return err
	}
	if started && !keep {
		defer func() {
			cleanupCtx, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer stop()
			if downErr := lab.Down(cleanupCtx, l.Dir(), true); err == nil {
				err = downErr
			}
		}()
	}

	built, err := terraform.New(ctx, ".", filepath.Join(os.TempDir(), "homelabops-demo"))
	if err != nil {
		return err
	}
	if !keep {
		defer os.RemoveAll(built.Dir)
	}

	var results table
	if slices.Contains(os.Args, "stack") {
		if err := runStackDemo(ctx, l, built, &results); err != nil {
			return err
		}
	}
	if slices.Contains(os.Args, "apps") {
		if err := runAppsDemo(ctx, l, built, keep, &results); err != nil {
			return err
		}
	}

	fmt.Printf("\n# The results, after %s\n", time.Since(begin).Round(time.Second))
	results.print(os.Stdout)
	return nil
}

// openLab returns the lab, the private Incus server for tests, and starts it if it isn't running. started reports whether openLab had to start
// it.
func openLab(ctx context.Context) (l *lab.Lab, started bool, err error) {
	if l, err := lab.Open(lab.StateDir()); err == nil {
		return l, false, nil
	}
	l, err = lab.Up(ctx, lab.StateDir(), os.Stderr)
	return l, true, err
}

func describeTraffic(r load.Result) string {
	return fmt.Sprintf("%d of %d requests failed", r.Failed, r.Sent)
}
