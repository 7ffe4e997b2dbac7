// Package mask prepares a message for its reader: without secrets, as plain text, and short. A message may quote whatever an instance has
// printed. The provider and the agent of a backup each call Mask.Message where their messages leave them.
package mask

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Mask replaces each of its values with ${NAME}. The zero Mask hides nothing yet, and nil never does.
type Mask struct {
	mu        sync.Mutex
	public    string
	spellings map[string]spelling
	learn     Learn
	known     map[string]bool // the instances whose secrets it has
}

const (
	minPart  = 8 // the length from which a line of a secret, or a value with a harmless name, is hidden
	minValue = 4 // the same for a value whose name suggests a secret, and for the rest of one that was cut off
	minLoose = 6 // a shorter value is hidden only as a whole word
)

type contextKey struct{}

// In returns a context that has the Mask.
func (m *Mask) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, m)
}

// Of returns the Mask for the messages of a call; nil if there is none.
func Of(ctx context.Context) *Mask {
	m, _ := ctx.Value(contextKey{}).(*Mask)
	return m
}

// locked calls do, unless m is nil.
func (m *Mask) locked(do func()) {
	if m == nil {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

// Public adds what plans show anyway, such as names and paths. From then on, Variable leaves out a value that is part of them.
func (m *Mask) Public(shown ...any) {
	m.locked(func() { m.public += fmt.Sprintln(shown...) })
}

// Secret hides a value that the user has declared a secret.
func (m *Mask) Secret(name, value string) {
	m.locked(func() { m.addSecret(name, value) })
}

func (m *Mask) addSecret(name, value string) {
	m.add(name, strings.TrimSpace(value))
	for line := range strings.Lines(value) {
		assigned := line[strings.IndexAny(line, "=:")+1:]
		for _, part := range []string{strings.TrimSpace(line), strings.Trim(assigned, "\"' \t\r\n")} {
			if len(part) >= minPart {
				m.add(name, part)
			}
		}
	}
}

// add adds a value as programs print it. The first name of a value counts.
func (m *Mask) add(name, value string) {
	if m.spellings == nil {
		m.spellings = map[string]spelling{}
	}
	for text, s := range spellingsOf(value) {
		s.name = cmp.Or(m.spellings[text].name, name)
		m.spellings[text] = s
	}
}

var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|(^|_)pw($|_)|secret|token|key|salt|credential|auth|licen[cs]e`)
	noSecret   = regexp.MustCompile(`(?i)^(true|false|none|(en|dis)abled)$`)
	likePath   = regexp.MustCompile(`^\.?/[\w./-]*$`)
	pathName   = regexp.MustCompile(`(?i)(file|path|dir)$`)
	inURL      = regexp.MustCompile(`://[^/:@\s]*:([^@\s]+)@`)
)

// Variable hides the value of a variable if its name suggests a secret, and the password in a URL. If the value is private, as in an env file,
// it also hides any long one.
func (m *Mask) Variable(name, value string, private bool) {
	for _, match := range inURL.FindAllStringSubmatch(value, -1) {
		m.Variable(name+"_PASSWORD", match[1], false)
	}

	hides := (len(value) >= minValue && secretName.MatchString(name)) || (len(value) >= minPart && private)
	isPath := likePath.MatchString(value) && (pathName.MatchString(name) || !secretName.MatchString(name))
	if !hides || isPath || noSecret.MatchString(value) {
		return
	}

	m.locked(func() {
		if !strings.Contains(m.public, value) {
			m.addSecret(name, value)
		}
	})
}

// Variables is Variable for each of some variables that are not private.
func (m *Mask) Variables(all map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m.Variable(name, all[name], false)
	}
}

// Secrets is Secret for each of some secrets.
func (m *Mask) Secrets(all map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m.Secret(name, all[name])
	}
}

// The limits of a message, in bytes. They are far above what the provider itself has to say.
const (
	maxMessage     = 32 << 10
	maxMessageLine = 4 << 10
)

// Message returns a text as it may leave the program.
func (m *Mask) Message(text string) string {
	text = Plain(text)
	m.locked(func() { text = hide(text, m.spellings) })
	return Shorten(shortenLines(text, maxMessageLine), maxMessage)
}
