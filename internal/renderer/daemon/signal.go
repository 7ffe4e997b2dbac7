package daemon

import (
	"context"
	"fmt"
	"net/http"
	"strings"
)

// hangUpScript sends SIGHUP to the processes with a name. Not every image has pkill or pidof.
const hangUpScript = `for process in /proc/[0-9]*; do
	if read -r name 2>/dev/null <"$process/comm" && [ "$name" = "$1" ]; then kill -HUP "${process#/proc/}"; fi
done; true`

// signal makes the program reload, and reads the outcome from its metrics.
func (w Web) signal(ctx context.Context, s swap) error {
	before, err := w.lastReload(ctx, s)
	if err != nil {
		return err
	}
	if err := s.sh(ctx, hangUpScript, w.Program); err != nil {
		return fmt.Errorf("could not signal %s: %w", w.Program, err)
	}

	// If the previous reload has failed too, only the absence of a success shows a rejection.
	now := before
	for range attempts {
		if err := pause(ctx, w.Pause); err != nil {
			return fmt.Errorf("%w: %w", ErrNotTaken, err)
		}
		if now, err = w.lastReload(ctx, s); err != nil || now != before {
			break
		}
	}
	switch {
	case err != nil:
		return err
	case now.hasFailed:
		return fmt.Errorf("%w: the log of %s has the cause", ErrRefused, w.Program)
	case now == before:
		return fmt.Errorf("%w: the metric %s_success_timestamp_seconds has not changed", ErrNotTaken, w.Metric)
	}
	return nil
}

// reloadState is what the metrics say about the last reload.
type reloadState struct {
	hasFailed   bool
	succeededAt string
}

func (w Web) lastReload(ctx context.Context, s swap) (state reloadState, err error) {
	got, err := s.request(ctx, http.MethodGet, w.Port, "/metrics")
	for line := range strings.Lines(got.body) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), " "); name {
		case w.Metric + "_successful":
			state.hasFailed = value == "0"
		case w.Metric + "_success_timestamp_seconds":
			state.succeededAt = value
		}
	}
	return state, err
}
