package postgres

import (
	"context"
	"regexp"
	"slices"
	"strings"
)

// serverLog is the end of the log of Patroni, which includes that of PostgreSQL.
type serverLog string

// readLog returns "" if the image keeps the log neither in the usual file nor in systemd's journal. It also works after ctx has ended.
func readLog(ctx context.Context, i inside) serverLog {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer stop()
	text, _ := i.sh(ctx, "read the log", `{ tail -n 2000 /var/log/patroni.log; journalctl -q -n 2000 -u patroni; } 2>/dev/null; true`)
	return serverLog(text)
}

var (
	failedStart = regexp.MustCompile(`postmaster is not running|Crash recovery finished with code=`)
	loggedError = regexp.MustCompile(`(FATAL|PANIC|ERROR|HINT): .*`)
)

func (l serverLog) failedStarts() int { return len(failedStart.FindAllString(string(l), -1)) }

// errors returns the last distinct errors as a paragraph for a message, or "" if there are none.
func (l serverLog) errors() string {
	const shown = 8
	var all []string
	for _, line := range loggedError.FindAllString(string(l), -1) {
		if !slices.Contains(all, line) && !strings.Contains(line, "the database system is") { // starting up, or shutting down
			all = append(all, line)
		}
	}
	if len(all) == 0 {
		return ""
	}
	return "\n\nIts log has these errors:\n" + strings.Join(all[max(len(all)-shown, 0):], "\n")
}
