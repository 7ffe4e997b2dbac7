// Package verdict holds a new version against the old one, and decides how long it may fail. It does no I/O.
package verdict

import (
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// Evidence is all that is known about one instance at one moment.
type Evidence struct {
	Before page.Pages // what the old version did

	Answers     page.Pages     // of the new version
	Open        *sockets.Ports // of the new version; nil if they are unknown
	IsChecked   bool           // its own check asks for more than that it runs
	IsUnhealthy bool           // it fails that check
	Down        []string       // the stacks and Apps behind it that are down or in a rollout

	Wait Wait
	Work Work
}

// Wait is the time that an instance has had.
type Wait struct {
	Began, Now  time.Time
	Changed     time.Time     // when an answer was last different from the one before it
	Limit       time.Duration // healthy_deadline
	MinHealthy  time.Duration
	FollowsWork bool // the user has not written Limit
}

// Verdict is the result of Of.
type Verdict struct {
	Faults   []Finding // the version fails while it has any
	Doubts   []Finding // a good version may do that too
	Unjudged []Finding // faults that may be those of Evidence.Down

	Deadline time.Time
	Timing   Timing
}

// Finding is about one port.
type Finding struct {
	Port      int
	Text      string // such as "its page / on port 80 answers 500"
	IsClosed  bool
	Complaint string // see page.Page
}

// Of returns the verdict on an instance.
func Of(e Evidence) Verdict {
	var v Verdict
	for _, was := range e.Before {
		v.judgePort(e, was)
		if now := e.Answers.On(was.Port); was.Works() && now.Port != 0 {
			v.judgePage(e, was, now)
		}
	}

	for n := range v.Unjudged {
		v.Unjudged[n].Text += " while " + strings.Join(e.Down, ", ") + " is down or in a rollout"
	}

	v.Deadline, v.Timing = deadlineOf(e, v.Faults)
	return v
}

// NeedsDown reports whether the verdict depends on Down, which is slow to find out.
func (e Evidence) NeedsDown() bool {
	return slices.ContainsFunc(Of(e).Faults, func(f Finding) bool { return e.Answers.On(f.Port).MayBeOfBackend() })
}

// Texts returns the text of each finding.
func Texts(findings []Finding) (all []string) {
	for _, f := range findings {
		all = append(all, f.Text)
	}
	return all
}
