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

// This file implements `homelabops logs`. Each replica writes its output to a log volume that outlives its instances, so a log can be followed
// through crashes and updates. logs_volume.go reads those volumes.

const (
	// lineInterval is the time between polls for new lines, and listInterval the time between polls for new instances.
	lineInterval, listInterval = 250 * time.Millisecond, 3 * time.Second
	// allLines, as the number of lines to read from the end of a log, means no limit.
	allLines = -1
	// outageReportDelay is how long a followed log may be unreadable before the user is told.
	outageReportDelay = 10 * time.Second

	noTimestampsHelp = "The log has the time of each start, but not of each line, so there is no -t and no --since."
)

// logView holds the state of one run of `homelabops logs`.
type logView struct {
	server
	out, stderr           io.Writer
	isFollowing, noPrefix bool
	logs                  []*replicaLog
}

func logsCommand(s *serverOptions) *cobra.Command {
	cmd := &cobra.Command{
		Use:               "logs NAME [SERVICE...]",
		Short:             "Print the output of services, through updates and crashes",
		Long:              "Print the output of a stack, an App or an instance, also if it is stopped.\n\n" + noTimestampsHelp,
		Example:           "  homelabops logs shop\n  homelabops logs -f --tail 20 shop web",
		Args:              argsBetween(1, math.MaxInt),
		ValidArgsFunction: s.completeNames(math.MaxInt),
	}
	var v logView
	cmd.Flags().BoolVarP(&v.isFollowing, "follow", "f", false, "wait for more")
	cmd.Flags().BoolVar(&v.noPrefix, "no-log-prefix", false, "leave out the name before each line")
	tail := cmd.Flags().StringP("tail", "n", "all", "print only the last `LINES` of each log")

	cmd.RunE = s.withServer(func(ctx context.Context, on server, words []string) error {
		lines, err := strconv.Atoi(*tail)
		if *tail == "all" {
			lines = allLines
		} else if err != nil {
			return fmt.Errorf("--tail takes a number or \"all\", not %q", *tail)
		}

		v.server = on
		v.out, v.stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
		return v.run(ctx, words, lines)
	})
	return cmd
}

// run prints the logs that words, the arguments NAME [SERVICE...], select, and then follows them if requested. tail is the number of lines per log, or
// negative for all.
func (v *logView) run(ctx context.Context, words []string, tail int) error {
	chosen, err := v.findReplicas(ctx, words...)
	if err != nil {
		return err
	}
	defer v.watch(nil) // closes all logs
	v.watch(chosen)

	hasNoLogVolume := func(r replica) bool { return logs.In(r.Devices) == logs.Volume{} }
	if unlogged := chosen.where(hasNoLogVolume); len(unlogged) > 0 {
		noLogErr := fmt.Errorf("no log is kept for %s. Use `incus console --show-log`, or journalctl in a system image",
			unlogged.listForMessage(func(r replica) string { return r.Name }))
		if len(v.logs) == 0 {
			return noLogErr
		}
		fmt.Fprintf(v.stderr, "Note: %s.\n", noLogErr)
	}

	for _, l := range v.logs {
		if err := l.read(ctx, v.Client, tail); err != nil {
			return err
		}
		if err := v.print(l, !v.isFollowing); err != nil {
			return err
		}
	}
	if !v.isFollowing {
		return nil
	}

	first, services := chosen[0], words[1:]
	return v.follow(ctx, func(r replica) bool {
		if words[0] != first.workloadName() { // the user named an instance; follow its replica, since an update may replace the instance
			return r.Tags.App == first.Tags.App && r.ordinalOrNode() == first.ordinalOrNode()
		}
		return r.workloadName() == first.workloadName() && (len(services) == 0 || slices.Contains(services, r.service()))
	})
}

// watch makes the logs of the chosen replicas the ones that are followed. It closes all other logs, so that their volumes can be deleted.
func (v *logView) watch(chosen replicas) {
	isWanted := map[logs.Volume]bool{}
	for _, r := range chosen {
		label := cmp.Or(r.service(), r.workloadName())
		if len(r.app.Replicas) > 1 {
			label += "-" + r.ordinalOrNode()
		}

		for _, i := range r.app.Replicas[r.ordinalOrNode()].Instances() { // an update's new instance has its own log if it is on another node
			volume := logs.In(i.Devices)
			isWanted[volume] = true
			if volume.Name != "" && !slices.ContainsFunc(v.logs, func(l *replicaLog) bool { return l.volume == volume }) {
				v.logs = append(v.logs, newReplicaLog(volume, label))
			}
		}
	}

	for _, l := range v.logs {
		l.isFollowed = isWanted[l.volume]
		if !l.isFollowed {
			l.close()
		}
	}
}

// follow prints new lines of the matching replicas until ctx is cancelled or writing the output fails. It retries after read errors, so it survives a
// restart of the server.
func (v *logView) follow(ctx context.Context, matches func(replica) bool) error {
	for lastListed := time.Now(); v.Engine.Clock.Sleep(ctx, lineInterval) == nil; {
		isListDue := time.Since(lastListed) > listInterval
		for _, l := range v.logs {
			// A log is closed after a failed read. Reconnect only at the longer interval.
			if !l.isFollowed || (l.isClosed() && !isListDue) {
				continue
			}

			before := l.unprinted.Len()
			if err := l.read(ctx, v.Client, allLines); err != nil && ctx.Err() == nil && l.shouldReportOutage() {
				fmt.Fprintf(v.stderr, "Note: %s. Still trying.\n", oneLine(err.Error()))
			}
			isIdle := l.unprinted.Len() == before // nothing has arrived, so don't wait any longer for the end of an incomplete line
			if err := v.print(l, isIdle); err != nil {
				return err
			}
		}

		if isListDue {
			if all, err := v.findReplicas(ctx); err == nil { // an unreachable server is already reported by the reads above
				v.watch(all.where(matches))
			}
			lastListed = time.Now()
		}
	}
	return ctx.Err()
}

// print writes the buffered lines of a log. An incomplete last line stays in the buffer, unless includePartialLine is set.
func (v *logView) print(l *replicaLog, includePartialLine bool) error {
	size := l.unprinted.Len()
	if !includePartialLine {
		size = bytes.LastIndexByte(l.unprinted.Bytes(), '\n') + 1
	}

	prefix := v.prefixOf(l)
	out := bufio.NewWriter(v.out)
	for line := range bytes.Lines(l.unprinted.Next(size)) {
		fmt.Fprintf(out, "%s%s\n", prefix, bytes.TrimRight(line, "\r\n"))
	}
	return out.Flush()
}

// prefixOf returns the padded, coloured label that precedes each line of a log.
func (v *logView) prefixOf(l *replicaLog) string {
	if v.noPrefix {
		return ""
	}

	width := 0
	for _, other := range v.logs {
		width = max(width, len(other.label))
	}
	labelColour := red + 1 + colour(slices.Index(v.logs, l)%5) // cycles through the five ANSI colours after red
	return colourize(v.out, labelColour, fmt.Sprintf("%-*s |", width, l.label)) + " "
}
