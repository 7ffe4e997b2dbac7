package monitor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file tries the way to each new receiver, before a report needs it.

const (
	// Greeted is the command that ends when the ledger has the outcome of each greeting.
	Greeted = "greeted"
	// Greeting begins the text of one.
	Greeting = "HELLO"

	greetingLimit = time.Minute
)

// Greet sends the greetings that are due, without the delay of a look. Each round repeats those that have failed.
func (m *Monitor) Greet(ctx context.Context) {
	if m.reload(ctx) != nil {
		return
	}
	for _, to := range m.receivers {
		m.locate(ctx, to)
		m.greet(ctx, to)
	}
	m.save(ctx)
}

// greet reports whether a receiver has its greeting.
func (m *Monitor) greet(ctx context.Context, to receiver) bool {
	box := m.ledger.outbox(to.argument())
	if !box.Greeted {
		text := fmt.Sprintf("%s from monitor %s. Its reports will arrive here.", Greeting, m.Settings.Name)
		m.send(ctx, to, message{text: text, title: hello, allWell: len(m.ledger.Open) == 0}, 0)
	}
	return box.Greeted
}

func (m *Monitor) reload(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, lookLimit)
	defer stop()
	self, _, err := m.Incus.GetInstance(ctx, m.Settings.Instance)
	if err != nil {
		return err
	}

	m.ledger = nil
	m.load(*self)
	return nil
}

func (m *Monitor) awaitGreetings(ctx context.Context) error {
	isUntried := func(to receiver) bool {
		box := m.ledger.outbox(to.argument())
		return !box.Greeted && box.Failure == ""
	}

	for end := m.Clock.Now().Add(greetingLimit); m.Clock.Now().Before(end); {
		if err := m.reload(ctx); err != nil || !slices.ContainsFunc(m.receivers, isUntried) {
			return err
		}
		if err := m.Clock.Sleep(ctx, time.Second/2); err != nil {
			return err
		}
	}
	return fmt.Errorf("it has not tried within %s", retry.Text(greetingLimit))
}
