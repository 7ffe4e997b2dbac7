package connection

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
)

// This file picks the log messages that are shown to the user as the steps of a running apply. Code marks a message as a step with the log field
// app.LogStep, and as a recurring progress report with app.LogProgress.

const (
	// progressInterval is how long a workload must have shown no step before a progress report is shown.
	progressInterval = 20 * time.Second
	maxStepLength    = 240
)

// StepFilter selects and formats the log messages that are shown as steps. Its zero value is ready to use.
type StepFilter struct {
	mu   sync.Mutex
	last map[string]shownStep // the last step that was shown, keyed by log prefix
}

type shownStep struct {
	text string
	at   time.Time
}

// LineFor returns the line to show for a log message, or "" if the message is not a step, repeats the previous step, or is a progress report that comes
// too soon. prefix names the workload, as in "web: ". The caller must already have masked any secrets.
func (f *StepFilter) LineFor(now time.Time, prefix, message string, fields map[string]any) string {
	text, isStep := fields[app.LogStep].(string)
	if !isStep || prefix == "" { // the messages of a plan have no prefix
		return ""
	}
	text, _, _ = strings.Cut(cmp.Or(text, message), "\n")

	f.mu.Lock()
	defer f.mu.Unlock()
	last := f.last[prefix]
	isTooSoon := fields[app.LogProgress] != nil && now.Sub(last.at) < progressInterval
	if isTooSoon || text == last.text {
		return ""
	}
	if f.last == nil {
		f.last = map[string]shownStep{}
	}
	f.last[prefix] = shownStep{text, now}

	subject := sentence.Shorten(strings.TrimSuffix(prefix, ": "), maxStepLength/4) // the prefix may list all services of a stack
	return subject + ": " + sentence.Shorten(text, maxStepLength)
}
