// Package verdict decides the page check of an update. It compares the new version's HTTP responses and open ports with the baseline that was
// recorded from the old version (see package page), and determines how long the new version may keep failing before it is rolled back. It does no
// I/O.
package verdict

import (
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// Evidence is everything that is known about an instance of the new version at one moment.
type Evidence struct {
	Baseline page.Pages // the baseline: the old version's responses and required ports

	Responses      page.Pages     // the new version's responses
	OpenPorts      *sockets.Ports // the new version's open ports; nil if unknown
	HasHealthCheck bool           // the instance has its own health check, which tests more than that it is running
	IsUnhealthy    bool           // the instance fails that health check
	DownBackends   []string       // the instance's backends (other stacks and Apps) that are down or in a rollout

	Wait Wait
	Work Work
}

// Wait describes how long the health gate has been waiting for the instance, and how long it may wait.
type Wait struct {
	Began, Now time.Time
	LastChange time.Time     // when a response last differed from the previous one
	Limit      time.Duration // the argument healthy_deadline
	MinHealthy time.Duration // how long the instance must stay healthy to pass
	IsAdaptive bool          // the user has not set Limit, so the deadline adapts to the stack's activity; see Work
}

// Verdict is the result of Of.
type Verdict struct {
	Faults   []Finding // failures; the new version doesn't pass as long as there are any
	Doubts   []Finding // suspicious changes that a working version could also show
	Unjudged []Finding // failures that don't count, because a backend in Evidence.DownBackends may have caused them

	Deadline time.Time // when to give up on the new version
	Timing   Timing    // the reason for Deadline
}

// Finding describes a difference from the baseline on one port.
type Finding struct {
	Port      int
	Text      string // such as "its page / on port 80 answers 500"
	IsClosed  bool   // the port is closed
	ErrorText string // the text of the error page, if any; it may contain a secret
}

// Of compares the evidence with its baseline, and returns the findings and the deadline.
func Of(e Evidence) Verdict {
	var v Verdict
	for _, before := range e.Baseline {
		v.checkPortOpen(e, before)
		if after := e.Responses.OnPort(before.Port); before.Works() && after.Port != 0 { // Port is 0 if there is no result for the new version
			v.comparePage(e, before, after)
		}
	}

	for n := range v.Unjudged {
		v.Unjudged[n].Text += " while " + strings.Join(e.DownBackends, ", ") + " is down or in a rollout"
	}

	v.Deadline, v.Timing = deadlineOf(e, v.Faults)
	return v
}

// NeedsDown reports whether the verdict depends on e.DownBackends. That field is slow to determine, so callers fill it in only if necessary.
func (e Evidence) NeedsDown() bool {
	return slices.ContainsFunc(Of(e).Faults, func(f Finding) bool { return e.Responses.OnPort(f.Port).MayBeOfBackend() })
}

// Texts returns the text of each finding.
func Texts(findings []Finding) (all []string) {
	for _, f := range findings {
		all = append(all, f.Text)
	}
	return all
}
