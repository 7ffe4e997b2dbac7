//go:build linux

// Command demo demonstrates the provider on a private Incus server. Its arguments name the stories, which run at the same time.
// "apps" updates a stateful and a stateless App while clients use them, first to a good version and then to a bad one, which is rolled back.
// "stack" shows the rollback of a stack, and needs tools/incus7. It deletes everything afterwards, unless KEEP=1 is set.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// limit is the timeout of the whole demo.
const limit = 6 * time.Minute

var status500 = regexp.MustCompile(`500\s+Internal\s+Server\s+Error`)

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

	var ofStack, ofApps strings.Builder
	stories, ctx := errgroup.WithContext(ctx)
	if slices.Contains(os.Args, "stack") {
		stories.Go(func() error { return stackStory(ctx, l, w, &ofStack) })
	}
	if slices.Contains(os.Args, "apps") {
		stories.Go(func() error { return appsStory(ctx, l, w, keep, &ofApps) })
	}
	if err := stories.Wait(); err != nil {
		return err
	}
	fmt.Printf("%s%s\nFinished in %s.\n", &ofStack, &ofApps, time.Since(begin).Round(time.Second))
	return nil
}

func appsStory(ctx context.Context, l *lab.Lab, w *terraform.Workspace, keep bool, report io.Writer) error {
	for _, alias := range []string{"notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt", "web/1.0.0", "web/1.1.0", "web/2.0.0-bad"} {
		if err := l.Import(ctx, alias, os.Stderr); err != nil {
			return err
		}
	}
	a, err := newApp(l, w)
	if err != nil {
		return err
	}
	if !keep {
		defer a.cleanUp(context.WithoutCancel(ctx))
	}
	if err := story(ctx, a, "http://"+a.listen+"/", report); err != nil {
		return err
	}
	if keep {
		fmt.Fprint(report, instructions(l, a))
	}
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

// story runs the steps of the demo. It returns an error if a step doesn't have the expected result.
func story(ctx context.Context, a *app, url string, report io.Writer) error {
	var t table
	created, err := a.rollOut(ctx, "web", "web/1.0.0")
	if err != nil {
		return err
	}
	t.row("create both Apps", created.took, "", "running "+created.instances["notes"]+", "+created.instances["web"])
	broken, err := storyWithData(ctx, a, &t)
	if err != nil {
		return err
	}

	requests := load.Start(ctx, url, 4)
	updated, err := a.rollOut(ctx, "web", "web/1.1.0")
	result := requests.Stop()
	if err != nil {
		return err
	}
	t.row("update to web/1.1.0", updated.took, traffic(result), "running "+updated.instances["web"])
	if result.Failed > 0 {
		return fmt.Errorf("requests failed during the update: %s", result)
	}

	requests = load.Start(ctx, url, 4)
	bad, err := a.rollOut(ctx, "web", "web/2.0.0-bad")
	result = requests.Stop()
	if err == nil {
		return fmt.Errorf("the update to the broken image didn't fail")
	}
	if !status500.MatchString(errorText(bad.text)) {
		return fmt.Errorf("the update has not failed because of its health check: %w", err)
	}
	t.row("update to web/2.0.0-bad", bad.took, traffic(result), "rolled back, still running "+bad.instances["web"])
	if result.Failed > 0 {
		return fmt.Errorf("requests failed during the rollback: %s", result)
	}
	pending, err := a.pending(ctx)
	if err != nil {
		return err
	}
	t.row("plan again", pending.took, "", "shows the same change: "+pending.text)

	fmt.Fprintln(report)
	t.print(report)
	fmt.Fprintf(report, "\nTerraform's error for the notes version that damaged its data:\n%s\n", indent(errorText(broken)))
	return nil
}

// storyWithData updates the notes App while rows are written to it. It returns the output of the failed update.
func storyWithData(ctx context.Context, a *app, t *table) (broken string, err error) {
	url := "http://" + a.notes + ":8080/" // the instance keeps its address
	rows := startWriter(ctx, url)
	updated, err := a.rollOut(ctx, "notes", "notes/1.1.0")
	written, count, lost := rows.result(0)
	if err = errors.Join(err, lost); err != nil {
		return "", err
	}
	t.row("update to notes/1.1.0", updated.took, written, "running "+updated.instances["notes"])

	rows = startWriter(ctx, url)
	bad, err := a.rollOut(ctx, "notes", "notes/2.0.0-corrupt")
	if err == nil {
		return "", errors.New("the update to the notes version that damages its data did not fail")
	}
	if !status500.MatchString(errorText(bad.text)) {
		return "", fmt.Errorf("the update has not failed because of its health check: %w", err)
	}
	if written, _, err = rows.result(count); err != nil {
		return "", err
	}
	t.row("update to notes/2.0.0-corrupt", bad.took, written, "version and data restored, running "+bad.instances["notes"])
	a.images["notes"] = "notes/1.1.0"
	return bad.text, nil
}

func traffic(r load.Result) string { return fmt.Sprintf("%d sent, %d failed", r.Sent, r.Failed) }

func indent(text string) string {
	return "  " + strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ")
}

func instructions(l *lab.Lab, a *app) string {
	return fmt.Sprintf(`
The demo is still running. To inspect it:
  eval "$(go run ./internal/test/lab/cmd/lab env)" && incus list
  curl http://%s/
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s plan
To delete it:
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s destroy && rm -r %s
  go run ./internal/test/lab/cmd/lab down   # only if the demo started the Incus server
`, a.listen, a.Dir, a.CLI, a.Dir, a.CLI, a.Dir)
}
