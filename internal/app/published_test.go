package app

import (
	"slices"
	"strings"
	"testing"
)

func TestPortsAreReadAsInCompose(t *testing.T) {
	for text, want := range map[string]string{
		"8080:80":                      "8080:80",
		"8080:80/TCP":                  "8080:80",
		"53:53/udp":                    "53:53/udp",
		"6000-6010:7000-7010/udp":      "6000-6010:7000-7010/udp",
		"127.0.0.1:5432:5432":          "127.0.0.1:5432:5432",
		"0.0.0.0:80:80":                "0.0.0.0:80:80",
		"[::]:80:80":                   "[::]:80:80",
		"::1:6000:6000":                "[::1]:6000:6000",
		"[2001:DB8:0::7]:443:8443":     "[2001:db8::7]:443:8443",
		"[::ffff:192.0.2.1]:80-80:080": "192.0.2.1:80:80",
	} {
		if p, err := ParsePublished(text); err != nil || p.String() != want {
			t.Errorf("%s is read as %s (%v), want %s", text, p, err, want)
		}
	}
}

func TestMalformedPortsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "needs a port of the server",
		"80":                            "needs a port of the server",
		"127.0.0.1::80":                 "needs a port of the server",
		"0:80":                          "from 1 to 65535",
		"80:65536":                      "from 1 to 65535",
		"80: 80":                        "from 1 to 65535",
		"+80:80":                        "from 1 to 65535",
		"90-80:90-80":                   "from 1 to 65535",
		"80,443:80,443":                 "from 1 to 65535",
		"8000-8010:80":                  "different lengths",
		"80:80/sctp":                    "tcp or udp",
		"80:80/":                        "tcp or udp",
		"localhost:80:80":               "not an IP address",
		"[fe80::1%eth0]:80:80":          "link-local",
		"127.0.0.1:1000-2000:1000-2000": "at most 256",
	} {
		if _, err := ParsePublished(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestPortsOverlapIfTheyNeedTheSameSocket(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"80:80", "80:81"}:                       true,
		{"80:80", "80:80/udp"}:                   false,
		{"80-90:80-90", "90:80"}:                 true,
		{"80-90:80-90", "91:80"}:                 false,
		{"80:80", "[::1]:80:80"}:                 true,
		{"0.0.0.0:80:80", "192.0.2.1:80:80"}:     true,
		{"0.0.0.0:80:80", "[::]:80:80"}:          false,
		{"192.0.2.2:80:80", "192.0.2.1:80:80"}:   false,
		{"192.0.2.1:80:80", "192.0.2.1:80:8080"}: true,
	} {
		a, _ := ParsePublished(pair[0])
		b, _ := ParsePublished(pair[1])
		if a.Overlaps(b) != want || b.Overlaps(a) != want {
			t.Errorf("%s overlaps %s: want %t", a, b, want)
		}
	}
}

func FuzzPortsSurviveTheirTag(f *testing.F) {
	for _, seed := range []string{"8080:80", "[::]:1-2:3-4/udp", "::ffff:0.0.0.0:1:1", "[:80:80", "80:80/udp/udp"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := ParsePublished(text)
		if err != nil {
			return
		}
		if got := PortsOf(map[string]string{KeyPorts: PortsTag([]Published{p})}); !slices.Equal(got, []Published{p}) {
			t.Errorf("%q became %v", text, got)
		}
	})
}
