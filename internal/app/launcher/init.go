package launcher

import (
	"regexp"
	"slices"
	"strings"
)

// For some settings, the launcher stays process 1 of the container and runs the image's program as its child. This file inspects the program's
// command to find the exceptions: an init system that has to be process 1 itself, and a command that must not be process 1.

// RestartableFile is a file that the launcher creates if a service has `restart: on-failure` and Incus should restart it when it exits. Releases up to
// commit 27526c9d create the file only if the image has its own init system, hence the file name.
const RestartableFile = Folder + "/own-init"

// Completed is the process name that the launcher takes, as process 1, after its program has exited with status 0. A hook on the server sees the name
// and stops the instance, so that Incus doesn't restart it.
const Completed = "job-completed"

// initPaths lists the init systems that work only as process 1: s6-overlay, systemd, runit, OpenRC and busybox.
var initPaths = []string{
	"/init", "/s6-init", "/sbin/init", "/usr/sbin/init", "/usr/bin/init", "/lib/systemd/systemd", "/usr/lib/systemd/systemd",
	"/sbin/runit-init", "/usr/sbin/runit-init", "/sbin/openrc-init", "/usr/sbin/openrc-init",
}

// Lookup resolves a word of a command line to a file in the image, and returns the file's path and the beginning of its content. The path is empty if
// the word names no file. first is set if the word is in command position, where a shell would search PATH.
type Lookup func(word string, first bool) (path, head string)

// NeedsProcess1 reports whether command starts an init system, either directly or through scripts that end with `exec`.
func NeedsProcess1(command []string, find Lookup) bool {
	return runsInit(strings.Join(command, " "), find, map[string]bool{})
}

// runsInit searches a command line for an init system, and follows the `exec` lines of the scripts that it names. visited holds the paths of the
// scripts that have been searched already.
func runsInit(line string, find Lookup, visited map[string]bool) bool {
	words := strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t\r\n\"';&", r) })
	for n, word := range words {
		path, content := find(word, n == 0 || words[n-1] == "exec")
		isScript := strings.HasPrefix(content, "#!")
		// Any image may call its start script /init, so a script counts only if it belongs to s6-overlay.
		isInit := slices.Contains(initPaths, path) && (!isScript || strings.Contains(content, "s6"))
		if isInit {
			return true
		}

		if !isScript || visited[path] {
			continue
		}
		visited[path] = true
		for scriptLine := range strings.Lines(content) {
			code, _, _ := strings.Cut(scriptLine, "#")
			if _, command, hasExec := strings.Cut(code, "exec "); hasExec && runsInit(command, find, visited) {
				return true
			}
		}
	}
	return false
}

// dropsBoundingSet matches the options with which setpriv and capsh permanently remove capabilities from a process.
var dropsBoundingSet = regexp.MustCompile(`--bounding-set|capsh\b.*--drop`)

// DropsCapabilities reports whether command, or a script that it names, removes capabilities from its own process. Such a command must not run as
// process 1, because LXC 6.0 gives every later `incus exec` only the capabilities that process 1 has left.
func DropsCapabilities(command []string, find Lookup) bool {
	line := strings.Join(command, " ")
	for n, word := range strings.Fields(line) {
		_, content := find(word, n == 0)
		if strings.HasPrefix(content, "#!") && dropsBoundingSet.MatchString(content) {
			return true
		}
	}
	return dropsBoundingSet.MatchString(line)
}
