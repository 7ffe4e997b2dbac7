package mask

import (
	"context"
	"strings"
)

// The limits of a quote, in bytes.
const (
	maxQuote     = 3000
	maxQuoteLine = 500
)

// Withheld takes the place of an output that may have a secret which the Mask lacks.
const Withheld = "(not shown: the instance may have a secret that this run doesn't know)"

// Learn gives a Mask the secrets of an existing instance, and reports whether it has them all. The configuration alone doesn't tell: a destroy
// has none, and the user may have edited a secret since the instance got it.
type Learn func(ctx context.Context, instance string) bool

// LearnWith sets how the Mask finds out about existing instances. Without it, Quote withholds their output.
func (m *Mask) LearnWith(learn Learn) {
	m.locked(func() { m.learn = learn })
}

// Created records that an instance has got its secrets from the present configuration.
func (m *Mask) Created(instance string) { m.setKnown(instance, true) }

// Renamed records that an instance has another name.
func (m *Mask) Renamed(from, to string) {
	known := false
	m.locked(func() { known = m.known[from] })
	m.setKnown(from, false)
	m.setKnown(to, known)
}

func (m *Mask) setKnown(instance string, known bool) {
	m.locked(func() {
		if m.known == nil {
			m.known = map[string]bool{}
		}
		m.known[instance] = known
	})
}

// knows reports whether the Mask has the secrets of an instance.
func (m *Mask) knows(ctx context.Context, instance string) bool {
	var (
		known bool
		learn Learn
	)
	m.locked(func() { known, learn = m.known[instance], m.learn })

	if !known && learn != nil {
		known = learn(ctx, instance)
		m.setKnown(instance, known)
	}
	return known
}

// Quote returns what a message may say of the output of an instance. The instance must still exist.
func Quote(ctx context.Context, instance, output string) string {
	output = strings.TrimSpace(Plain(output))
	if m := Of(ctx); m != nil && output != "" && !m.knows(ctx, instance) {
		return Withheld
	}
	return Shorten(shortenLines(output, maxQuoteLine), maxQuote)
}
