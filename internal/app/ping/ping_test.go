package ping

import (
	"io"
	"net/url"
	"strings"
	"testing"
)

func TestEachReceiverGetsItsForm(t *testing.T) {
	const healthchecks, kuma = "https://hc.test/key", "https://kuma.test/api/push/key?status=up&msg=OK"
	for _, c := range []struct {
		address string
		report  Report
		want    string
	}{
		{healthchecks, Report{IsWell: true}, "GET /key"},
		{healthchecks, Report{IsWell: true, Text: "Updated"}, "POST /key Updated"},
		{healthchecks, Report{Text: "Failed"}, "POST /key/fail Failed"},
		{kuma, Report{IsWell: true}, "GET /api/push/key?msg=OK&status=up"},
		{kuma, Report{Text: "Failed"}, "GET /api/push/key?msg=Failed&status=down"},
	} {
		address, _ := url.Parse(c.address)
		request := c.report.Request(address)
		var body []byte
		if request.Body != nil {
			body, _ = io.ReadAll(request.Body)
		}
		if got := strings.TrimSpace(request.Method + " " + request.URL.RequestURI() + " " + string(body)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
