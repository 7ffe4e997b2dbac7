package mask

import (
	_ "embed"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Programs often print a secret in an escaped or encoded form, for example inside JSON, a URL or Base64. This file generates these forms, called
// spellings, so that all of them can be hidden.

// spelling holds the rules for hiding one form of a secret.
type spelling struct {
	name        string // the name of the secret, which is shown in its place
	hideInWords bool   // also hide the string if it is part of a longer word
	// isOurWord is set if the secret is a word of the provider's own messages, and isCommonWord if any program may print it too, such as "password". In
	// those texts it is hidden only where it looks like a value. Hiding it everywhere would make them unreadable, and would let the reader guess the secret.
	isOurWord, isCommonWord bool
	// guessedFrom is the value of the variable that only seems to be a secret. It is not hidden if it turns out to be public.
	guessedFrom string
}

var commonWords = strings.Fields("secret secrets password token key default database service stack server backup")

// vocabulary has the words of the provider's own messages, one on each line. `make docs` updates it.
//
//go:embed vocabulary.txt
var vocabulary string

// isOurWord reports whether hiding text everywhere would also hide a word of the provider's messages, or a part of one.
func isOurWord(text string) bool {
	text = strings.ToLower(text)
	if len(text) < minInWordLength {
		text = "\n" + text + "\n"
	}
	return strings.Contains(vocabulary, text)
}

// spellingsOf returns the forms in which programs may print value. The caller fills in the name.
func spellingsOf(value string) map[string]spelling {
	inJSON, _ := json.Marshal(value) // can't fail for a string
	unquoted := func(text string) string { return text[1 : len(text)-1] }
	escaped := []string{
		value, Plain(value), strings.Join(strings.Fields(value), " "), unquoted(strconv.Quote(value)), unquoted(string(inJSON)),
		url.QueryEscape(value), url.PathEscape(value),
	}

	all := map[string]spelling{}
	for _, text := range escaped {
		all[text] = spelling{hideInWords: len(text) >= minInWordLength, isOurWord: isOurWord(text), isCommonWord: slices.Contains(commonWords, text)}
	}
	if len(value) >= minSecretLength {
		for _, text := range encodingsOf(value) {
			all[text] = spelling{hideInWords: true}
		}
	}
	delete(all, "")
	return all
}

// encodingsOf returns the hexadecimal and Base64 encodings of value. The Base64 forms also match if value was encoded as part of a longer text, such
// as "user:password".
func encodingsOf(value string) []string {
	digits := hex.EncodeToString([]byte(value))
	all := []string{digits, strings.ToUpper(digits)}

	// Base64 encodes groups of three bytes, so value can start at three different offsets within a group. The characters at either end also depend on
	// the neighboring bytes, so they are cut off. The last character is kept in a second form, for a value at the end of the text.
	for _, alphabet := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		for offset := range 3 {
			text := alphabet.EncodeToString(append(make([]byte, offset), value...))
			first := (offset*8 + 5) / 6 // a character holds 6 bits, so this rounds up
			end := (offset + len(value)) * 8 / 6
			all = append(all, text[first:end], text[first:])
		}
	}
	return all
}
