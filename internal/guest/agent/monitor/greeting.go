package monitor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file sends a greeting, a test message, to each new receiver. That reveals a wrong URL right away, rather than when the first real report fails
// to arrive.

const (
	// GreetedCommand is the name of the command that waits until every greeting has either been delivered or failed.
	GreetedCommand = "greeted"
	// GreetingPrefix is the first word of a greeting.
	GreetingPrefix = "HELLO"

	greetingTimeout = time.Minute
)

// Greet sends the pending greetings at startup, without waiting for the first poll. Each Round retries those that have failed.
func (m *Monitor) Greet(ctx context.Context) {
	if m.reloadState(ctx) != nil {
		return
	}
	for _, to := range m.receivers {
		m.refreshAddresses(ctx, to)
		m.ensureGreeted(ctx, to)
	}
	m.saveState(ctx)
}

// ensureGreeted sends a greeting to a receiver unless it has already received one, and reports whether the receiver has been greeted.
func (m *Monitor) ensureGreeted(ctx context.Context, to receiver) bool {
	box := m.state.outbox(to.argument())
	if !box.IsGreeted {
		text := fmt.Sprintf("%s from monitor %s. Its reports will arrive here.", GreetingPrefix, m.Settings.Name)
		m.send(ctx, to, message{text: text, title: titleHello, isAllClear: len(m.state.Open) == 0}, noReports)
	}
	return box.IsGreeted
}

// reloadState discards the alert state in memory, and reads it from the monitor's instance again.
func (m *Monitor) reloadState(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()
	self, _, err := m.Incus.GetInstance(ctx, m.Settings.Instance)
	if err != nil {
		return err
	}

	m.state = nil
	m.loadState(*self)
	return nil
}

// awaitGreetings implements the command GreetedCommand. The greetings are sent by another process, the monitor's main loop, so it polls the stored state.
func (m *Monitor) awaitGreetings(ctx context.Context) error {
	isUntried := func(to receiver) bool {
		box := m.state.outbox(to.argument())
		return !box.IsGreeted && box.Failure == ""
	}

	for end := m.Clock.Now().Add(greetingTimeout); m.Clock.Now().Before(end); {
		if err := m.reloadState(ctx); err != nil || !slices.ContainsFunc(m.receivers, isUntried) {
			return err
		}
		if err := m.Clock.Sleep(ctx, time.Second/2); err != nil {
			return err
		}
	}
	return fmt.Errorf("it has not tried within %s", retry.Text(greetingTimeout))
}
