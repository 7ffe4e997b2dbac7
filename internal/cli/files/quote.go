package files

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/kballard/go-shellquote"
)

// Quote returns a file name as one word for a shell, so that the user can paste it into a command. A name that a terminal or a table would not show as it
// is gets the form $'…', which bash, zsh and POSIX 2024 understand.
func Quote(name string) string {
	isHidden := func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }
	if !strings.ContainsFunc(name, isHidden) && !strings.Contains(name, "  ") && !strings.HasSuffix(name, " ") {
		return shellquote.Join(name)
	}

	var quoted strings.Builder
	for _, b := range []byte(name) {
		if b > ' ' && b < unicode.MaxASCII && !strings.ContainsRune(`'\!`, rune(b)) {
			quoted.WriteByte(b)
		} else {
			fmt.Fprintf(&quoted, `\%03o`, b) // unlike \x, this can't run into the next character
		}
	}
	return "$'" + quoted.String() + "'"
}
