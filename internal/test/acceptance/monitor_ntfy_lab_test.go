//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

const ntfyPassword = "canary #1/?%"

// ntfy is a real ntfy with the protected topic "home". It has a project of its own, which no monitor watches.
type ntfy struct {
	t       *testing.T
	address string
}

func (s *stage) ntfy() ntfy {
	s.t.Helper()
	own := newStageOn(s.t, s.Lab)
	own.cli().apply(own.provider() + `resource "homelabops_instance" "ntfy" {
  name        = "ntfy"
  image       = "example/ntfy:1"
  command     = ["ntfy", "serve", "--listen-http", ":80", "--visitor-request-limit-exempt-hosts", "` + s.gateway() + `"]
  environment = { NTFY_AUTH_FILE = "/users.db", NTFY_AUTH_DEFAULT_ACCESS = "read-only" }
  health      = { tcp = { port = 80 } }
  rollout     = { min_healthy_time = "0s", settle_time = "0s" }
}`)
	own.inside("ntfy", "NTFY_PASSWORD='"+ntfyPassword+"' ntfy user add --role=admin me")
	return ntfy{s.t, own.addressOf("ntfy")}
}

// notifyURL returns that argument, with the password encoded as the provider advises.
func notifyURL(host, password string) string {
	return fmt.Sprintf(`notify_url = "http://me:${replace(urlencode(%q), "+", "%%20")}@%s/home"`, password, host)
}

// lines returns the lines of all messages, each with the time of its arrival.
func (n ntfy) lines() (texts []string, times []time.Time) {
	n.t.Helper()
	answer, err := ask(n.t.Context(), new(net.Dialer).DialContext, "http://"+n.address+"/home/json?poll=1", "")
	if err != nil {
		n.t.Fatal(err)
	}

	for entry := range strings.Lines(answer) {
		var one struct {
			Time    int64
			Message string
		}
		if err := json.Unmarshal([]byte(entry), &one); err != nil {
			n.t.Fatal(err)
		}
		for line := range strings.SplitSeq(one.Message, "\n") {
			texts = append(texts, line)
			times = append(times, time.Unix(one.Time, 0))
		}
	}
	return texts, times
}

// gets is inbox.gets.
func (n ntfy) gets(since time.Time, word, text string) {
	n.t.Helper()
	await(n.t, "ntfy has "+word+" "+text, func() bool {
		lines, times := n.lines()
		at := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, word) && strings.Contains(line, text) })
		if at >= 0 {
			n.t.Logf("ntfy after %.0f s: %s", times[at].Sub(since).Seconds(), lines[at])
		}
		return at >= 0
	})
}
