package mask

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// spelling describes one way to print a secret.
type spelling struct {
	name    string
	inWords bool // it also counts as a part of a word
	// isCommon is set for a word of the provider's own sentences. Hiding it there would make them unreadable, and reveal the secret.
	isCommon bool
}

var commonWords = strings.Fields("secret secrets password token key default database service stack server backup")

// spellingsOf returns the ways in which programs print a value, without a name.
func spellingsOf(value string) map[string]spelling {
	inJSON, _ := json.Marshal(value) // can't fail for a string
	unquoted := func(text string) string { return text[1 : len(text)-1] }
	escaped := []string{
		value, Plain(value), strings.Join(strings.Fields(value), " "), unquoted(strconv.Quote(value)), unquoted(string(inJSON)),
		url.QueryEscape(value), url.PathEscape(value),
	}

	all := map[string]spelling{}
	for _, text := range escaped {
		all[text] = spelling{inWords: len(text) >= minLoose, isCommon: slices.Contains(commonWords, text)}
	}
	if len(value) >= minValue {
		for _, text := range encodingsOf(value) {
			all[text] = spelling{inWords: true}
		}
	}
	delete(all, "")
	return all
}

// encodingsOf returns a value in hexadecimal digits and in Base64, also as a part of a longer text such as "user:password".
func encodingsOf(value string) []string {
	digits := hex.EncodeToString([]byte(value))
	all := []string{digits, strings.ToUpper(digits)}

	// Base64 encodes three bytes at a time, so there are three ways to begin. A character at either end also depends on its neighbour.
	for _, alphabet := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		for before := range 3 {
			text := alphabet.EncodeToString(append(make([]byte, before), value...))
			first := (before*8 + 5) / 6
			end := (before + len(value)) * 8 / 6
			all = append(all, text[first:end], text[first:])
		}
	}
	return all
}
