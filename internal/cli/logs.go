package cli

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
)

const (
	// linePause is the time between two looks for new lines, and listPause that between two looks for new instances.
	linePause, listPause = 250 * time.Millisecond, 3 * time.Second
	// logPatience is how long a log that is followed may be unreadable before the user hears of it.
	logPatience = 10 * time.Second

	noTimes = "The log has the time of each start, but not of each line, so there is no -t and no --since."
)

// logView is a run of logs.
type logView struct {
	server
	out, notes        io.Writer
	follows, noPrefix bool
	logs              []*replicaLog
}

func logsCommand(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "logs NAME [SERVICE...]",
		Short:             "Print the output of services, through updates and crashes",
		Long:              "Print the output of a stack, an App or an instance, also if it is stopped.\n\n" + noTimes,
		Example:           "  homelabops logs shop\n  homelabops logs -f --tail 20 shop web",
		Args:              takes(1, math.MaxInt),
		ValidArgsFunction: s.complete(math.MaxInt),
	}
	var v logView
	cmd.Flags().BoolVarP(&v.follows, "follow", "f", false, "wait for more")
	cmd.Flags().BoolVar(&v.noPrefix, "no-log-prefix", false, "leave out the name before each line")
	tail := cmd.Flags().StringP("tail", "n", "all", "print only the last `LINES` of each log")

	cmd.RunE = s.connected(func(ctx context.Context, on server, words []string) error {
		lines, err := strconv.Atoi(*tail)
		if *tail == "all" {
			lines = -1
		} else if err != nil {
			return fmt.Errorf("--tail takes a number or \"all\", not %q", *tail)
		}

		v.server = on
		v.out, v.notes = cmd.OutOrStdout(), cmd.ErrOrStderr()
		return v.run(ctx, words, lines)
	})
	return cmd
}

func (v *logView) run(ctx context.Context, words []string, tail int) error {
	chosen, err := v.find(ctx, words...)
	if err != nil {
		return err
	}
	defer v.watch(nil)
	v.watch(chosen)

	if unlogged := chosen.where(func(r replica) bool { return logs.In(r.Devices) == logs.Volume{} }); len(unlogged) > 0 {
		lack := fmt.Errorf("no log is kept for %s. Use `incus console --show-log`, or journalctl in a system image",
			unlogged.list(func(r replica) string { return r.Name }))
		if len(v.logs) == 0 {
			return lack
		}
		fmt.Fprintf(v.notes, "Note: %s.\n", lack)
	}

	for _, l := range v.logs {
		if err := l.read(ctx, v.Client, tail); err != nil {
			return err
		}
		if err := v.print(l, !v.follows); err != nil {
			return err
		}
	}
	if !v.follows {
		return nil
	}

	first, services := chosen[0], words[1:]
	return v.follow(ctx, func(r replica) bool {
		if words[0] != first.owner() { // the name of an instance, which an update may change
			return r.Tags.App == first.Tags.App && r.key() == first.key()
		}
		return r.owner() == first.owner() && (len(services) == 0 || slices.Contains(services, r.service()))
	})
}

// watch adds the logs of some replicas. It closes all others, so that their volumes can be deleted.
func (v *logView) watch(chosen replicas) {
	isWanted := map[logs.Volume]bool{}
	for _, r := range chosen {
		label := cmp.Or(r.service(), r.owner())
		if len(r.app.Replicas) > 1 {
			label += "-" + r.key()
		}

		for _, i := range r.app.Replicas[r.key()].Instances() { // a candidate on another node has another log
			volume := logs.In(i.Devices)
			isWanted[volume] = true
			if volume.Name != "" && !slices.ContainsFunc(v.logs, func(l *replicaLog) bool { return l.volume == volume }) {
				v.logs = append(v.logs, newReplicaLog(volume, label))
			}
		}
	}

	for _, l := range v.logs {
		l.isWanted = isWanted[l.volume]
		if !l.isWanted {
			l.close()
		}
	}
}

// follow ends only with ctx or with its output. It outlasts a server that is restarted.
func (v *logView) follow(ctx context.Context, matches func(replica) bool) error {
	for listed := time.Now(); v.Engine.Clock.Sleep(ctx, linePause) == nil; {
		isDue := time.Since(listed) > listPause
		for _, l := range v.logs {
			if !l.isWanted || (l.isClosed() && !isDue) {
				continue
			}

			before := l.text.Len()
			if err := l.read(ctx, v.Client, -1); err != nil && ctx.Err() == nil && l.isNewlyLost() {
				fmt.Fprintf(v.notes, "Note: %s. Still trying.\n", oneLine(err.Error()))
			}
			if err := v.print(l, l.text.Len() == before); err != nil {
				return err
			}
		}

		if isDue {
			if all, err := v.find(ctx); err == nil { // the logs tell of a lost server
				v.watch(all.where(matches))
			}
			listed = time.Now()
		}
	}
	return ctx.Err()
}

// print writes the lines that were read. An unfinished one waits until the log is idle.
func (v *logView) print(l *replicaLog, isIdle bool) error {
	size := l.text.Len()
	if !isIdle {
		size = bytes.LastIndexByte(l.text.Bytes(), '\n') + 1
	}

	prefix := v.prefixOf(l)
	out := bufio.NewWriter(v.out)
	for line := range bytes.Lines(l.text.Next(size)) {
		fmt.Fprintf(out, "%s%s\n", prefix, bytes.TrimRight(line, "\r\n"))
	}
	return out.Flush()
}

func (v *logView) prefixOf(l *replicaLog) string {
	if v.noPrefix {
		return ""
	}

	width := 0
	for _, other := range v.logs {
		width = max(width, len(other.label))
	}
	return paint(v.out, red+1+colour(slices.Index(v.logs, l)%5), fmt.Sprintf("%-*s |", width, l.label)) + " "
}
