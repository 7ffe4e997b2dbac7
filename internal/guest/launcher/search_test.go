//go:build linux

package main

import (
	"strings"
	"testing"
)

func TestSearchDomainsFollowThatOfTheBridge(t *testing.T) {
	const ofBridge = "nameserver 10.0.0.1\nsearch incus\n"
	for onServer, want := range map[string]string{
		"":                              ofBridge,
		"nameserver ::1\nsearch .\n":    ofBridge,
		"# search a\nsearch incus":      ofBridge,
		"search\tfritz.box lan\r\n":     "nameserver 10.0.0.1\nsearch incus fritz.box lan\n",
		"search first\ndomain second\n": "nameserver 10.0.0.1\nsearch incus second\n",
	} {
		if got := withSearchDomains(ofBridge, searchDomainsIn(onServer)); got != want {
			t.Errorf("%q: got %q", onServer, strings.Split(got, "\n"))
		}
	}
}
