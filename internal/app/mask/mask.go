// Package mask makes messages safe to show: it hides secrets, removes terminal control sequences, and limits the length. This is necessary because a
// message may quote anything that an instance has printed. The provider and the backup agent each call Mask.Message at the point where their messages
// leave the program.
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

// Mask collects secrets, and replaces each of them with ${NAME} in messages. The zero value is ready to use, and a nil *Mask hides nothing.
type Mask struct {
	mu           sync.Mutex
	public       map[string]bool     // all texts that were passed to Public
	spellings    map[string]spelling // the strings to hide: every form in which a secret may be printed
	current      map[string]spelling // caches the result of hidden; nil after a change
	learn        Learn               // reads the secrets of an existing instance; may be nil
	knowsSecrets map[string]bool     // by instance name: whether the Mask has all secrets of that instance
}

// Minimum lengths, in bytes, from which a string is hidden.
const (
	minPartLength   = 8 // for one line of a secret, and for a private value whose name doesn't suggest a secret
	minSecretLength = 4 // for a value whose name suggests a secret, and for the remains of a truncated secret
	minInWordLength = 6 // for matches inside a longer word; a shorter value is hidden only as a whole word
)

type contextKey struct{}

// In returns a copy of ctx that carries the Mask.
func (m *Mask) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, m)
}

// Of returns the Mask that ctx carries, or nil if there is none.
func Of(ctx context.Context) *Mask {
	m, _ := ctx.Value(contextKey{}).(*Mask)
	return m
}

// withLock calls do while holding the mutex. It does nothing if m is nil.
func (m *Mask) withLock(do func()) {
	if m == nil {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

// Public registers text that plans show anyway, such as names and paths. The value of a Variable is not hidden if it occurs in this text.
func (m *Mask) Public(shown ...any) {
	m.withLock(func() {
		if m.public == nil {
			m.public = map[string]bool{}
		}
		if text := fmt.Sprintln(shown...); !m.public[text] {
			m.public[text], m.current = true, nil
		}
	})
}

func (m *Mask) isPublic(value string) bool {
	for text := range m.public {
		if strings.Contains(text, value) {
			return true
		}
	}
	return false
}

// hidden returns the spellings to hide. Text may have become public after a variable was registered, so that is decided here.
func (m *Mask) hidden() map[string]spelling {
	if m.current != nil {
		return m.current
	}
	m.current = map[string]spelling{}
	for text, s := range m.spellings {
		if s.guessedFrom == "" || !m.isPublic(s.guessedFrom) {
			m.current[text] = s
		}
	}
	return m.current
}

// Secret registers a value that the user has declared to be a secret.
func (m *Mask) Secret(name, value string) {
	const isGuess = false
	m.withLock(func() { m.addSecret(name, value, isGuess) })
}

// addSecret registers value as a whole. A program may print only a part of it, so addSecret also registers each line, and the right-hand side of each
// line such as KEY=VALUE.
func (m *Mask) addSecret(name, value string, isGuess bool) {
	guessedFrom := ""
	if isGuess {
		guessedFrom = value
	}
	m.addSpellings(name, strings.TrimSpace(value), guessedFrom)
	for line := range strings.Lines(value) {
		rightSide := line[strings.IndexAny(line, "=:")+1:]
		for _, part := range []string{strings.TrimSpace(line), strings.Trim(rightSide, "\"' \t\r\n")} {
			if len(part) >= minPartLength {
				m.addSpellings(name, part, guessedFrom)
			}
		}
	}
}

// addSpellings registers all forms in which a program may print value. If a value is registered under several names, the first name is kept.
func (m *Mask) addSpellings(name, value, guessedFrom string) {
	if m.spellings == nil {
		m.spellings = map[string]spelling{}
	}
	m.current = nil
	for text, s := range spellingsOf(value) {
		known, isKnown := m.spellings[text]
		s.name = cmp.Or(known.name, name)
		if !isKnown || known.guessedFrom != "" { // a declared secret stays one
			s.guessedFrom = guessedFrom
		}
		m.spellings[text] = s
	}
}

var (
	secretName    = regexp.MustCompile(`(?i)pass|pwd|(^|_)pw($|_)|secret|token|key|salt|credential|auth|licen[cs]e`)
	harmlessValue = regexp.MustCompile(`(?i)^(true|false|none|(en|dis)abled)$`)
	pathValue     = regexp.MustCompile(`^\.?/[\w./-]*$`)
	pathName      = regexp.MustCompile(`(?i)(file|path|dir)$`)
	passwordInURL = regexp.MustCompile(`://[^/:@\s]*:([^@\s]+)@`)
)

// Variable registers the value of an environment variable if the variable's name suggests a secret. It also registers the password of any URL in the
// value. If private is set, as for the entries of an env file, it registers every long value regardless of the name. File paths and values such as
// "true" are not registered.
func (m *Mask) Variable(name, value string, private bool) {
	// Register each URL's password as a variable of its own. The suffix makes its name match secretName, whatever private is.
	for _, match := range passwordInURL.FindAllStringSubmatch(value, -1) {
		m.Variable(name+"_PASSWORD", match[1], false)
	}

	looksSecret := (len(value) >= minSecretLength && secretName.MatchString(name)) || (len(value) >= minPartLength && private)
	// A secret can look like a path. So if the name suggests a secret, it must also suggest a path, as PASSWORD_FILE does.
	isPath := pathValue.MatchString(value) && (pathName.MatchString(name) || !secretName.MatchString(name))
	if !looksSecret || isPath || harmlessValue.MatchString(value) {
		return
	}

	const isGuess = true
	m.withLock(func() { m.addSecret(name, value, isGuess) })
}

// Variables calls Variable for each entry, with private set to false.
func (m *Mask) Variables(all map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m.Variable(name, all[name], false)
	}
}

// Secrets calls Secret for each entry.
func (m *Mask) Secrets(all map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m.Secret(name, all[name])
	}
}

// Named is a secret with its name. Its JSON names are stored in containers.
type Named struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Within returns the secrets, or the parts or encodings of them, that occur in one of the texts. So the result tells nothing that the texts don't.
func (m *Mask) Within(texts []string) (all []Named) {
	m.withLock(func() {
		occurs := func(value string) bool {
			return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, value) })
		}
		hidden := m.hidden()
		for _, value := range slices.Sorted(maps.Keys(hidden)) {
			if occurs(value) {
				all = append(all, Named{hidden[value].name, value})
			}
		}
	})
	return all
}

// Size limits for a message, in bytes. They are far above the length of the provider's own messages.
const (
	maxMessage     = 32 << 10
	maxMessageLine = 4 << 10
)

// Message returns text in a form that is safe to show: without control sequences, with the secrets hidden, and limited in length.
func (m *Mask) Message(text string) string {
	text = Plain(text)
	const isOutput = false
	m.withLock(func() { text = hide(text, m.hidden(), isOutput) })
	return Shorten(shortenLines(text, maxMessageLine), maxMessage)
}
