package mask

import (
	"context"
	"strings"
)

// This file decides whether a message may quote the output of an instance. That is safe only if the Mask knows all secrets of that instance.

// Size limits for quoted output, in bytes.
const (
	maxQuote     = 3000
	maxQuoteLine = 500
)

// Withheld is shown instead of output that may contain a secret that the Mask doesn't know.
const Withheld = "(not shown: the instance may have a secret that this run doesn't know)"

// Learn is a callback that registers the secrets of an existing instance with the Mask, and reports whether it found all of them. The Terraform
// configuration is not enough for that: it is unavailable during a destroy, and the user may have changed a secret since the instance received it.
type Learn func(ctx context.Context, instance string) bool

// LearnWith sets the callback for existing instances. Without a callback, Quote withholds their output.
func (m *Mask) LearnWith(learn Learn) {
	m.withLock(func() { m.learn = learn })
}

// Created records that an instance was created from the current configuration, so that the Mask already knows its secrets.
func (m *Mask) Created(instance string) { m.setKnown(instance, true) }

// Renamed records that an instance was renamed.
func (m *Mask) Renamed(from, to string) {
	known := false
	m.withLock(func() { known = m.knowsSecrets[from] })
	m.setKnown(from, false)
	m.setKnown(to, known)
}

func (m *Mask) setKnown(instance string, known bool) {
	m.withLock(func() {
		if m.knowsSecrets == nil {
			m.knowsSecrets = map[string]bool{}
		}
		m.knowsSecrets[instance] = known
	})
}

// knowsSecretsOf reports whether the Mask has all secrets of an instance. It calls the Learn callback if necessary.
func (m *Mask) knowsSecretsOf(ctx context.Context, instance string) bool {
	var (
		known bool
		learn Learn
	)
	m.withLock(func() { known, learn = m.knowsSecrets[instance], m.learn })

	if !known && learn != nil {
		known = learn(ctx, instance)
		m.setKnown(instance, known)
	}
	return known
}

// Quote prepares the output of an instance for use in a message, or returns Withheld if the Mask in ctx may lack one of the instance's secrets. The
// instance must still exist, so that its secrets can be read.
func Quote(ctx context.Context, instance, output string) string {
	output = strings.TrimSpace(Plain(output))
	m := Of(ctx)
	if m != nil && output != "" && !m.knowsSecretsOf(ctx, instance) {
		return Withheld
	}
	const isOutput = true
	m.withLock(func() { output = hide(output, m.hidden(), isOutput) })
	return Shorten(shortenLines(output, maxQuoteLine), maxQuote)
}
