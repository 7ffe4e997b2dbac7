// Package mask hides secrets in errors, warnings and logs. They may quote whatever an instance has printed.
package mask

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/hashicorp/terraform-plugin-framework/diag"
)

// Mask replaces each of its values with ${NAME}. The zero Mask, and nil, hide nothing.
type Mask struct {
	// Public has the texts that plans show anyway, such as names and paths. Variable leaves out a value that is part of them.
	Public string

	names map[string]string // by each spelling of a value
}

const (
	minPart  = 8 // the length from which a line of a secret, or a value with a harmless name, is hidden
	minValue = 4 // the same for a value whose name suggests a secret, and for the rest of one that was cut off
	minLoose = 6 // a shorter value is hidden only as a whole word
)

// Secret hides a value that the user has declared a secret.
func (m *Mask) Secret(name, value string) {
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

var (
	secretName = regexp.MustCompile(`(?i)pass|pwd|(^|_)pw($|_)|secret|token|key|salt|credential|auth`)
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
	if hides && !isPath && !noSecret.MatchString(value) && !strings.Contains(m.Public, value) {
		m.Secret(name, value)
	}
}

// add adds a value as programs print it. The first name of a value counts.
func (m *Mask) add(name, value string) {
	if value == "" {
		return
	}
	if m.names == nil {
		m.names = map[string]string{}
	}
	inJSON, _ := json.Marshal(value) // can't fail for a string
	unquoted := func(text string) string { return text[1 : len(text)-1] }
	spellings := []string{
		value, strings.Join(strings.Fields(value), " "), unquoted(strconv.Quote(value)), unquoted(string(inJSON)),
		url.QueryEscape(value), url.PathEscape(value),
	}
	if len(value) >= minLoose {
		spellings = append(spellings, base64.RawStdEncoding.EncodeToString([]byte(value)))
	}
	for _, spelling := range spellings {
		m.names[spelling] = cmp.Or(m.names[spelling], name)
	}
}

// span is the place of a secret in a text.
type span struct {
	from, to int
	name     string
}

// Text returns a text without the secrets.
func (m *Mask) Text(text string) string {
	if m == nil {
		return text
	}
	var spans []span
	for value, name := range m.names {
		spans = slices.Concat(spans, whole(text, value, name), cutOff(text, value, name))
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Or(a.from-b.from, b.to-a.to, cmp.Compare(a.name, b.name)) })
	var out strings.Builder
	done := 0
	for _, s := range spans {
		if s.from >= done {
			out.WriteString(text[done:s.from] + "${" + s.name + "}")
		}
		done = max(done, s.to)
	}
	return out.String() + text[done:]
}

func whole(text, value, name string) (all []span) {
	inWord := func(at int) bool {
		return at >= 0 && at < len(text) && (unicode.IsLetter(rune(text[at])) || unicode.IsDigit(rune(text[at])))
	}
	for _, from := range places(text, value) {
		if to := from + len(value); len(value) >= minLoose || (!inWord(from-1) && !inWord(to)) {
			all = append(all, span{from, to, name})
		}
	}
	return all
}

// ellipsis marks where the provider has shortened a quoted text.
const ellipsis = "…"

// cutOff finds the start of a value before an ellipsis, and its end after one.
func cutOff(text, value, name string) (all []span) {
	for _, at := range places(text, ellipsis) {
		after := at + len(ellipsis)
		for n := minValue; n < len(value) && n <= len(text); n++ {
			if strings.HasSuffix(text[:at], value[:n]) {
				all = append(all, span{at - n, at, name})
			}
			if strings.HasPrefix(text[after:], value[len(value)-n:]) {
				all = append(all, span{after, after + n, name})
			}
		}
	}
	return all
}

func places(text, part string) (all []int) {
	for from := 0; ; from++ {
		at := strings.Index(text[from:], part)
		if at < 0 {
			return all
		}
		from += at
		all = append(all, from)
	}
}

// Diagnostics returns the diagnostics of an apply without the secrets.
func (m *Mask) Diagnostics(diags diag.Diagnostics) (all diag.Diagnostics) {
	for _, d := range diags {
		switch text := m.Text(d.Detail()); {
		case text == d.Detail():
			all.Append(d)
		case d.Severity() == diag.SeverityError:
			all.AddError(d.Summary(), text)
		default:
			all.AddWarning(d.Summary(), text)
		}
	}
	return all
}

type contextKey struct{}

// In returns a context whose log lines are masked; see Log.
func (m *Mask) In(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, m)
}

// Log returns a line of the log and its fields without the secrets of the context.
func Log(ctx context.Context, message string, fields map[string]any) (string, map[string]any) {
	m, _ := ctx.Value(contextKey{}).(*Mask)
	masked := map[string]any{}
	for key, value := range fields {
		if text, is := value.(string); is {
			value = m.Text(text)
		}
		masked[key] = value
	}
	return m.Text(message), masked
}
