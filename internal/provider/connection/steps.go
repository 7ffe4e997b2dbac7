package connection

import (
	"cmp"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
)

const (
	// progressPause is the silence after which a user sees a line of progress.
	progressPause = 20 * time.Second
	maxStepLength = 240
)

// StepFilter chooses the lines of the log that are steps. Its zero value is ready.
type StepFilter struct {
	guard sync.Mutex
	last  map[string]toldStep // by prefix
}

type toldStep struct {
	words string
	at    time.Time
}

// LineFor returns the step for a masked line of the log; empty for none.
func (f *StepFilter) LineFor(now time.Time, prefix, message string, fields map[string]any) string {
	words, isStep := fields[app.LogStep].(string)
	if !isStep || prefix == "" { // a plan has no prefix
		return ""
	}
	words, _, _ = strings.Cut(cmp.Or(words, message), "\n")

	f.guard.Lock()
	defer f.guard.Unlock()
	last := f.last[prefix]
	isTooSoon := fields[app.LogProgress] != nil && now.Sub(last.at) < progressPause
	if isTooSoon || words == last.words {
		return ""
	}
	if f.last == nil {
		f.last = map[string]toldStep{}
	}
	f.last[prefix] = toldStep{words, now}

	subject := sentence.Shorten(strings.TrimSuffix(prefix, ": "), maxStepLength/4) // it may list all services
	return subject + ": " + sentence.Shorten(words, maxStepLength)
}
