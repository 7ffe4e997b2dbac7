package lxc

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// parse reads the command from raw.lxc as parse_line and lxc_string_split_quoted of LXC 6.0.4 do.
func parse(t *testing.T, raw string) []string {
	t.Helper()
	lines := strings.FieldsFunc(raw, func(r rune) bool { return r == '\n' || r == '\r' })
	if len(lines) != 2 || lines[0] != "lxc.execute.cmd =" {
		t.Fatalf("unexpected lines: %q", lines)
	}
	value := strings.Trim(strings.TrimPrefix(lines[1], "lxc.init.cmd ="), " \t")
	if value[0] == value[len(value)-1] && (value[0] == '"' || value[0] == '\'') {
		value = value[1 : len(value)-1]
	}
	var words []string
	for value = strings.TrimLeft(value, spaces); value != ""; value = strings.TrimLeft(value, spaces) {
		var word string
		if first := value[:1]; first == `"` || first == "'" {
			word, value, _ = strings.Cut(value[1:], first)
		} else {
			end := strings.IndexAny(value+" ", spaces)
			word, value = value[:end], value[end:]
		}
		words = append(words, word)
	}
	return words
}

// needsEscapes matches an argument with a line break, or with both kinds of quotes.
var needsEscapes = regexp.MustCompile(`[\r\n]|".*'|'.*"`)

func FuzzLXCReadsWhatItCanPass(f *testing.F) {
	for _, argument := range []string{
		"", " ", "a b", "it's", `"q"`, `a"b'c`, `'a' "b"`, `"'`, `\`, `\\n \c %s \0101`, "a\nb\n\n", "\r", "\t1", "$(id) `id` *", "-n", "ä ö", "x",
		"\nlxc.hook.start-host = /bin/false", "# From the argument config:",
	} {
		f.Add(argument, "last")
		f.Add("\n", argument)
	}
	f.Fuzz(func(t *testing.T, a, b string) {
		command := []string{"printf", a, b}
		if !CanPass(command) {
			if !needsEscapes.MatchString(a) && !needsEscapes.MatchString(b) {
				t.Errorf("%q is refused, but quotes are enough for it", command)
			}
			return
		}
		if !slices.Equal(parse(t, MainProcess(command)), command) {
			t.Errorf("LXC reads %q, want %q", parse(t, MainProcess(command)), command)
		}
	})
}

func TestWithCommandKeepsTheOtherLines(t *testing.T) {
	const before, after = "lxc.signal.halt = SIGTERM\n", "\nlxc.environment = A=1"
	for _, rest := range []string{"", after} {
		if got, want := WithCommand(before+MainProcess([]string{"old"})+rest, []string{"a b"}), before+MainProcess([]string{"a b"})+rest; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := WithCommand(before, []string{"new"}); got != before {
		t.Errorf("an instance under LXC's init got %q", got)
	}
}

func TestSignalOfAnImage(t *testing.T) {
	for text, want := range map[string]string{
		"SIGQUIT": "SIGQUIT", "winch": "SIGWINCH", "15": "SIGTERM", "10": "SIGUSR1", "37": "37", "SIGRTMIN+3": "SIGRTMIN+3", "RTMIN": "SIGRTMIN+0",
		"": "", "0": "", "99": "", "SIGNONE": "", "SIGTERM\nlxc.hook.stop = /bin/false": "",
	} {
		if got := Signal(text); got != want {
			t.Errorf("Signal(%q) = %q, want %q", text, got, want)
		}
	}
}
