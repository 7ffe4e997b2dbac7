//go:build linux

// Command demo demonstrates the provider on a private Incus server. Its arguments name the stories, which it tells one after the other.
// "apps" updates a stateful and a stateless App while clients use them, first to a good version and then to a bad one, which is rolled back.
// "stack" shows the rollback of a stack, and needs tools/incus7. It deletes everything afterwards, unless KEEP=1 is set.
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

// limit is the timeout of the whole demo.
const limit = 10 * time.Minute

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	begin := time.Now()
	keep := os.Getenv("KEEP") == "1"
	l, ours, err := openLab(ctx)
	if err != nil {
		return err
	}
	if ours && !keep {
		defer func() {
			after, stop := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
			defer stop()
			if down := lab.Down(after, l.Dir(), true); err == nil {
				err = down
			}
		}()
	}
	w, err := terraform.New(ctx, ".", filepath.Join(os.TempDir(), "homelabops-demo"))
	if err != nil {
		return err
	}
	if !keep {
		defer os.RemoveAll(w.Dir)
	}

	var results table
	if slices.Contains(os.Args, "stack") {
		if err := stackStory(ctx, l, w, &results); err != nil {
			return err
		}
	}
	if slices.Contains(os.Args, "apps") {
		if err := appsStory(ctx, l, w, keep, &results); err != nil {
			return err
		}
	}

	fmt.Printf("\n# The results, after %s\n", time.Since(begin).Round(time.Second))
	results.print(os.Stdout)
	return nil
}

// openLab returns the running lab, or starts one. ours reports whether it started the lab.
func openLab(ctx context.Context) (l *lab.Lab, ours bool, err error) {
	if l, err := lab.Open(lab.StateDir()); err == nil {
		return l, false, nil
	}
	l, err = lab.Up(ctx, lab.StateDir(), os.Stderr)
	return l, true, err
}

func traffic(r load.Result) string { return fmt.Sprintf("%d of %d requests failed", r.Failed, r.Sent) }
