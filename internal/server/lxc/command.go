// Package lxc writes the lines of raw.lxc that make a container run as its image says. It follows the parsers of LXC 6.0 and 7.0.
package lxc

import (
	"slices"
	"strings"
)

const spaces = " \t\n\v\f\r"

// CanPass reports whether LXC can pass a command unchanged. It reads a command from one line, and knows quotes around whole words,
// but no escapes.
func CanPass(command []string) bool {
	return !slices.ContainsFunc(command, func(argument string) bool {
		bothQuotes := strings.Contains(argument, `"`) && strings.Contains(argument, "'")
		return strings.ContainsAny(argument, "\r\n") || (bothQuotes && !isBare(argument))
	})
}

func isBare(argument string) bool {
	return argument != "" && !strings.ContainsAny(argument, spaces) && argument[0] != '"' && argument[0] != '\''
}

// mainProcess begins the lines of MainProcess. The first line turns off LXC's init.
const mainProcess = "lxc.execute.cmd =\nlxc.init.cmd = "

// MainProcess returns the lines that run a command as process 1; see CanPass.
func MainProcess(command []string) string {
	var words []string
	for _, argument := range command {
		switch {
		case isBare(argument):
			words = append(words, argument)
		case strings.Contains(argument, `"`):
			words = append(words, "'"+argument+"'")
		default:
			words = append(words, `"`+argument+`"`)
		}
	}
	return mainProcess + `"` + strings.Join(words, " ") + `"` // LXC removes one pair of quotes around a value
}

// WithCommand returns a value of raw.lxc with another command in the lines of MainProcess. It changes nothing if these lines are missing.
func WithCommand(raw string, command []string) string {
	before, rest, found := strings.Cut(raw, mainProcess)
	if !found {
		return raw
	}
	if _, after, more := strings.Cut(rest, "\n"); more {
		return before + MainProcess(command) + "\n" + after
	}
	return before + MainProcess(command)
}

// SetsCommand reports whether a value of raw.lxc says how to start the container.
func SetsCommand(raw string) bool {
	for line := range strings.Lines(raw) {
		key, _, _ := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); key == "lxc.execute.cmd" || key == "lxc.init.cmd" {
			return true
		}
	}
	return false
}
