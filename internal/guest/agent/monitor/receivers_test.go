package monitor

import (
	"io"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestEachReceiverGetsTheRequestsOfItsAPI(t *testing.T) {
	heartbeat, uneasy := message{isAllClear: true}, message{}
	problem := message{text: "a & b", title: titleProblem}
	oneEnd, lastEnd := message{text: "a", title: titleResolved}, message{text: "b", title: titleResolved, isAllClear: true}
	healthchecks := backup.Secrets{PingURL: "https://hc.example/key/slug?create=1"}
	kuma := backup.Secrets{PingURL: "https://kuma.example/api/push/key?status=up&msg=OK&ping="}
	ntfy := backup.Secrets{NotifyURL: "https://ntfy.example/topic?auth=key", Settings: backup.Settings{Name: "home"}}

	for _, c := range []struct {
		to   backup.Secrets
		sent message
		want string
	}{
		{healthchecks, heartbeat, "GET /key/slug?create=1"},
		{healthchecks, problem, "POST /key/slug/fail?create=1 a & b"},
		{healthchecks, uneasy, "GET /key/slug/fail?create=1"},
		{healthchecks, oneEnd, "POST /key/slug/fail?create=1 a"},
		{healthchecks, lastEnd, "POST /key/slug?create=1 b"},
		{kuma, heartbeat, "GET /api/push/key?msg=OK&ping=&status=up"},
		{kuma, problem, "GET /api/push/key?msg=a+%26+b&ping=&status=down"},
		{kuma, oneEnd, "GET /api/push/key?msg=a&ping=&status=down"},
		{kuma, lastEnd, "GET /api/push/key?msg=b&ping=&status=up"},
		{ntfy, heartbeat, ""},
		{ntfy, problem, "POST /topic?auth=key home: problem high a & b"},
		{ntfy, lastEnd, "POST /topic?auth=key home: resolved b"},
	} {
		got := ""
		if r := receiversOf(c.to)[0].request(c.sent); r != nil {
			var body []byte
			if r.Body != nil {
				body, _ = io.ReadAll(r.Body) // it is in memory
			}
			got = strings.Join([]string{r.Method, r.URL.RequestURI(), r.Header.Get("Title"), r.Header.Get("Priority"), string(body)}, " ")
		}
		if got = strings.Join(strings.Fields(got), " "); got != c.want {
			t.Errorf("%+v gives %q, want %q", c.sent, got, c.want)
		}
	}
}

func TestAFullOutboxSaysThatItHasDroppedReports(t *testing.T) {
	l := AlertStateOf(nil)
	for range maxReports + 5 {
		l.queue("ping_url", Report{Text: "PROBLEM since today: web is stopped."})
	}

	box := l.outbox("ping_url")
	if len(box.Reports) != maxReports || !strings.Contains(box.Reports[0].Text, "dropped") {
		t.Errorf("%d reports, and the first is %q", len(box.Reports), box.Reports[0].Text)
	}
	if size := len(box.nextBatch()) * len(box.Reports[1].Text); size > maxMessage {
		t.Errorf("a message has %d bytes", size)
	}
}
