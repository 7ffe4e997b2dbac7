package launcher

import (
	"regexp"
	"slices"
	"strings"
)

// Restartable exists if the launcher of a service with Options.OnFailure wants Incus to restart it. Releases up to 27526c9d want that only if
// the image has its own init.
const Restartable = Folder + "/own-init"

// Completed is the name that process 1 takes to ask the server for a stop, after its program has ended with status 0.
const Completed = "job-completed"

// inits are the programs that work only as process 1: s6-overlay, systemd, runit, OpenRC and busybox.
var inits = []string{
	"/init", "/s6-init", "/sbin/init", "/usr/sbin/init", "/usr/bin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd",
	"/sbin/runit-init", "/usr/sbin/runit-init", "/sbin/openrc-init", "/usr/sbin/openrc-init",
}

// Lookup returns the path and the beginning of the file for which a word of a command stands. The path is empty if there is none. first is set
// for the word that a shell would look for in PATH.
type Lookup func(word string, first bool) (path, head string)

// NeedsProcess1 reports whether a command runs an init, also at the end of scripts.
func NeedsProcess1(command []string, find Lookup) bool {
	return runsInit(strings.Join(command, " "), find, map[string]bool{})
}

func runsInit(line string, find Lookup, seen map[string]bool) bool {
	words := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"';&", r) })
	for n, word := range words {
		path, head := find(word, n == 0 || words[n-1] == "exec")
		isScript := strings.HasPrefix(head, "#!")
		if slices.Contains(inits, path) && (!isScript || strings.Contains(head, "s6")) { // any job may have a script /init
			return true
		}
		if !isScript || seen[path] {
			continue
		}
		seen[path] = true
		for next := range strings.Lines(head) {
			code, _, _ := strings.Cut(next, "#")
			if _, command, is := strings.Cut(code, "exec "); is && runsInit(command, find, seen) {
				return true
			}
		}
	}
	return false
}

// dropsBoundingSet matches the options with which setpriv and capsh take capabilities from a process for good.
var dropsBoundingSet = regexp.MustCompile(`--bounding-set|capsh\b.*--drop`)

// DropsCapabilities reports whether a command, or a script among its words, takes capabilities from its own process. LXC 6.0 gives each later
// `exec` only those that process 1 has left, so such a command must not be process 1.
func DropsCapabilities(command []string, find Lookup) bool {
	line := strings.Join(command, " ")
	for n, word := range strings.Fields(line) {
		_, head := find(word, n == 0)
		if strings.HasPrefix(head, "#!") && dropsBoundingSet.MatchString(head) {
			return true
		}
	}
	return dropsBoundingSet.MatchString(line)
}
