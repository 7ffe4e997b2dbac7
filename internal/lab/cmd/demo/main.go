// Command demo demonstrates the provider on a private Incus server with one stateful and one stateless App. It updates each App
// while clients use it, first to a good version and then to a bad one, which is rolled back. It deletes everything afterwards,
// unless KEEP=1 is set. With the argument "stack", it shows the rollback of a stack instead, which needs tools/incus7.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/load"
)

// limit is the timeout of the whole demo.
const limit = 6 * time.Minute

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
	if slices.Contains(os.Args[1:], "stack") {
		return stackStory(ctx, l)
	}
	for _, alias := range []string{"notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt", "web/1.0.0", "web/1.1.0", "web/2.0.0-bad"} {
		if err := l.Import(ctx, alias, os.Stderr); err != nil {
			return err
		}
	}
	a, err := newApp(ctx, l)
	if err != nil {
		return err
	}
	if !keep {
		defer a.cleanUp(context.WithoutCancel(ctx))
	}
	if err := story(ctx, a, "http://"+a.listen+"/"); err != nil {
		return err
	}
	fmt.Printf("\nFinished in %s.\n", time.Since(begin).Round(time.Second))
	if keep {
		fmt.Print(instructions(l, a))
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
func story(ctx context.Context, a *app, url string) error {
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
	t.row("update to web/2.0.0-bad", bad.took, traffic(result), "rolled back, still running "+bad.instances["web"])
	if result.Failed > 0 {
		return fmt.Errorf("requests failed during the rollback: %s", result)
	}
	pending, err := a.pending(ctx)
	if err != nil {
		return err
	}
	t.row("plan again", pending.took, "", "shows the same change: "+pending.text)

	fmt.Println()
	t.print(os.Stdout)
	fmt.Printf("\nTerraform's error for the notes version that damaged its data:\n%s\n", indent(errorText(broken)))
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
  eval "$(go run ./internal/lab/cmd/lab env)" && incus list
  curl http://%s/
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s plan
To delete it:
  cd %s && TF_CLI_CONFIG_FILE=terraform.rc %s destroy && rm -r %s
  go run ./internal/lab/cmd/lab down   # only if the demo started the Incus server
`, a.listen, a.Dir, a.CLI, a.Dir, a.CLI, a.Dir)
}
