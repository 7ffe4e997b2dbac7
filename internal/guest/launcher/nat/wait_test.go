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
		closed = "    " + launcher.ClosedKey + ": "
		listen = "      listen: tcp:[::]:80\n"
		pool   = "pool:\n"
	)
	for lines, want := range map[string]Instance{
		wait + "1,30,[::]:80\n":                             {Wait: "1,30,[::]:80"},
		wait + "'1,30,[::]:80'\n":                           {Wait: "1,30,[::]:80"},
		closed + "172.16.0.2\n":                             {ClosedPorts: "172.16.0.2"},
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

func TestWhoReachesWhichClosedPort(t *testing.T) {
	rule := regexp.MustCompile(`gate.7 ip saddr (\S+) meta time < 130 |ports.7 ip saddr @gated (.*) meta time < 130 .* dnat to (\S+)`)
	for text, want := range map[string]string{
		"172.16.0.2,172.16.0.2,172.16.0.3":    "172.16.0.2 172.16.0.3",
		"172.16.0.2,tcp/0.0.0.0:80/8080":      "fib daddr type local tcp dport 80 172.16.0.2:8080",
		"172.16.0.2,udp/192.168.1.2:53/53":    "ip daddr 192.168.1.2 udp dport 53 172.16.0.2:53",
		"172.16.0.2,udp/0.0.0.0:53/53":        "fib daddr type local fib daddr . iif type != local udp dport 53 172.16.0.2:53",
		"172.16.0.2,udp/0.0.0.0:67/67":        "fib daddr type local fib daddr . iif type != local udp dport 67 172.16.0.2:67",
		"172.16.0.2,tcp/[::]:80/80":           "invalid",
		"172.16.0.2,tcp/0.0.0.0:80/80;accept": "invalid",
		"172.16.0.2,accept/0.0.0.0:80/80":     "invalid",
		"":                                    "invalid",
	} {
		got := []string{"invalid"}
		if closed, isValid := launcher.ParseClosedPorts(text); isValid && closed.Text() == text {
			got = nil
			for _, match := range rule.FindAllStringSubmatch(ClosedScript("7", closed, time.Unix(100, 0)), -1) {
				got = append(got, strings.Fields(strings.Join(match[1:], " "))...)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q", text, got)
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
