package backup

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"
)

// A file name may have any bytes, but Incus passes the arguments of a command as JSON, which has only valid UTF-8. This file encodes the other arguments
// of the agent's command `backup restic`.

const encodedPrefix = "homelab-ops-hex:"

// EncodeArgument returns an argument in a form that Incus doesn't change.
func EncodeArgument(argument string) string {
	if utf8.ValidString(argument) {
		return argument
	}
	return encodedPrefix + hex.EncodeToString([]byte(argument))
}

// DecodeArguments undoes EncodeArgument for each argument.
func DecodeArguments(arguments []string) (all []string) {
	for _, argument := range arguments {
		encoded, isEncoded := strings.CutPrefix(argument, encodedPrefix)
		if decoded, err := hex.DecodeString(encoded); isEncoded && err == nil {
			argument = string(decoded)
		}
		all = append(all, argument)
	}
	return all
}
