package nat

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

func TestWhatTheFileOfAnInstanceSays(t *testing.T) {
	const (
		wait   = "    " + launcher.WaitKey + ": "
		listen = "      listen: tcp:[::]:80\n"
		pool   = "pool:\n"
	)
	for lines, want := range map[string]Instance{
		wait + "1,30,[::]:80\n":                             {Wait: "1,30,[::]:80"},
		wait + "'1,30,[::]:80'\n":                           {Wait: "1,30,[::]:80"},
		"snapshots:\n" + wait + "1,30,[::]:80\n":            {},
		"    environment.A: " + wait[4:] + "1,30,[::]:22\n": {},
		listen + "      type: proxy\n":                      {HasRelay: true},
		listen + "      nat: \"true\"\n      type: proxy\n": {HasNAT: true},
	} {
		file := "container:\n" + lines
		if got, isComplete := ParseInstance([]byte(file + pool)); got != want || !isComplete {
			t.Errorf("%q: got %+v, complete: %t", lines, got, isComplete)
		}
		if _, isComplete := ParseInstance([]byte(file)); isComplete {
			t.Errorf("%q counts as complete", file)
		}
	}
}

func TestWhoseRefusalsAreDroppedAndForHowLong(t *testing.T) {
	server := []netip.Addr{netip.MustParseAddr("192.168.1.2"), netip.MustParseAddr("fd00::2")}
	added := regexp.MustCompile(`(v\d) \{ (\S+ . \d+) timeout (\d+)ms`)
	for text, want := range map[string]string{
		"1,30000,172.16.0.2:8080":            "v4 172.16.0.2 . 8080 30s",
		"1,30000,127.0.0.1:80,0.0.0.0:80":    "v4 127.0.0.1 . 80 30s, v4 192.168.1.2 . 80 30s",
		"1,30000,[::]:80":                    "v6 ::1 . 80 30s, v6 fd00::2 . 80 30s",
		"1,999999,127.0.0.1:80":              "v4 127.0.0.1 . 80 2m0s",
		"1,0,127.0.0.1:80":                   "", // for nft, that would be without an end
		"1,30000":                            "",
		"1,30000,[fe80::1%a;flush]:80":       "",
		"1,30000,127.0.0.1:80;flush ruleset": "",
	} {
		var got []string
		if wait, isValid := launcher.ParseWait(text); isValid {
			for _, element := range added.FindAllStringSubmatch(WaitScripts(wait, server)[0], -1) {
				timeout, _ := time.ParseDuration(element[3] + "ms")
				got = append(got, element[1]+" "+element[2]+" "+timeout.String())
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: got %q", text, got)
		}
	}
}
