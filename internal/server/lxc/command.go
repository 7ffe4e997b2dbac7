// Package lxc generates lines for raw.lxc, the Incus setting that passes configuration directly to LXC. They set a container's command and stop
// signal, and mount network shares. The quoting follows the parsers of LXC 6.0 and 7.0.
package lxc

import (
	"slices"
	"strings"
)

const spaces = " \t\n\v\f\r"

// CanPass reports whether a command can be passed through LXC unchanged. LXC reads the command from a single line, and supports quotes around whole
// words, but no escape sequences.
func CanPass(command []string) bool {
	return !slices.ContainsFunc(command, func(argument string) bool {
		bothQuotes := strings.Contains(argument, `"`) && strings.Contains(argument, "'")
		return strings.ContainsAny(argument, "\r\n") || (bothQuotes && !needsNoQuotes(argument))
	})
}

// needsNoQuotes reports whether LXC reads an argument correctly without quotes around it.
func needsNoQuotes(argument string) bool {
	return argument != "" && !strings.ContainsAny(argument, spaces) && argument[0] != '"' && argument[0] != '\''
}

// mainProcessPrefix is the start of the lines that MainProcess generates. The first line turns off LXC's own init process.
const mainProcessPrefix = "lxc.execute.cmd =\nlxc.init.cmd = "

// MainProcess returns the lines that run a command as process 1. The command must satisfy CanPass.
func MainProcess(command []string) string {
	var words []string
	for _, argument := range command {
		switch {
		case needsNoQuotes(argument):
			words = append(words, argument)
		case strings.Contains(argument, `"`):
			words = append(words, "'"+argument+"'")
		default:
			words = append(words, `"`+argument+`"`)
		}
	}
	return mainProcessPrefix + `"` + strings.Join(words, " ") + `"` // LXC removes one pair of quotes around a value
}

// WithCommand replaces the command in a value of raw.lxc. It returns raw unchanged if raw does not contain the lines from MainProcess.
func WithCommand(raw string, command []string) string {
	before, rest, found := strings.Cut(raw, mainProcessPrefix)
	if !found {
		return raw
	}
	if _, after, more := strings.Cut(rest, "\n"); more {
		return before + MainProcess(command) + "\n" + after
	}
	return before + MainProcess(command)
}

// SetsCommand reports whether a value of raw.lxc sets the container's command.
func SetsCommand(raw string) bool {
	for line := range strings.Lines(raw) {
		key, _, _ := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); key == "lxc.execute.cmd" || key == "lxc.init.cmd" {
			return true
		}
	}
	return false
}
