//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
)

// notes is an App with a SQLite database on the emulated server. It has its own state, and remembers the rows that it has acknowledged.
type notes struct {
	*stage
	*cli
	name, address string
	volume        string // arguments of its volume
	rows          int    // their numbers are 1, 2, 3, …
}

func (s *stage) notes(name, volume string) *notes {
	return &notes{stage: s, cli: s.cli(), name: name, address: s.ForwardAddress(s.t), volume: volume}
}

// in returns the App for use in a subtest.
func (n *notes) in(t *testing.T) *notes {
	copied, stage := *n, *n.stage
	stage.t = t
	copied.stage = &stage
	copied.cli = &cli{t: t, w: n.w}
	return &copied
}

// patientProvider waits until the lock of a killed apply expires.
func (s *stage) patientProvider() string {
	return strings.Replace(s.provider(), "  project =", "  lock_timeout = \"3m\"\n  project =", 1)
}

// These leave the emulated CPU time for other work.
const (
	slowChecks = `interval = "2s", timeout = "20s"`
	slowRows   = 200 * time.Millisecond
)

func (n *notes) version(version string) string {
	return n.patientProvider() + fmt.Sprintf(`
resource "homelabops_app" "notes" {
  name     = %q
  type     = "generic-stateful"
  image    = "notes/%s"
  replicas = 1
  volumes  = { data = { path = "/var/lib/app", %s } }
  endpoint = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }
  health   = { http = { port = 8080 }, %s }
  rollout  = { min_healthy_time = "2s", settle_time = "2s" }
}
`, n.name, version, n.volume, n.address, slowChecks)
}

// applies applies a configuration, and returns the output.
func (c *cli) applies(config string) string {
	c.t.Helper()
	c.write(config)
	out, err := c.w.Apply(c.t.Context())
	return c.expect(0, out, err)
}

// call sends a GET request, or a POST request if body is not empty. A status of 300 or more is an error.
func call(url, body string) (string, error) { return callWithin(30*time.Second, url, body) }

func callWithin(limit time.Duration, url, body string) (string, error) {
	client := http.Client{Timeout: limit, Transport: &http.Transport{DisableKeepAlives: true}}
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %s", response.Status, text)
	}
	return strings.TrimSpace(string(text)), err
}

// soon calls try until it succeeds, and ends the test if that takes five minutes.
func soon(t *testing.T, what string, try func() error) {
	t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(time.Second) {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s: %v", what, err)
		}
	}
}

func (n *notes) ask(path, body string) (string, error) { return call("http://"+n.address+path, body) }

// add writes ten rows. The App syncs each before it answers.
func (n *notes) add(t *testing.T) {
	t.Helper()
	for range 10 {
		if _, err := n.ask("/rows", strconv.Itoa(n.rows+1)); err != nil {
			t.Fatal(err)
		}
		n.rows++
	}
}

// serves checks the version and the rows of the App, and logs them.
func (n *notes) serves(t *testing.T, scenario, version string) {
	t.Helper()
	var got [3]string
	for at, path := range []string{"/", "/count", "/sum"} {
		var err error
		got[at], err = n.ask(path, "")
		if err != nil {
			t.Fatalf("%s: %v", scenario, err)
		}
	}
	if want := [3]string{version, strconv.Itoa(n.rows), strconv.Itoa(n.rows * (n.rows + 1) / 2)}; got != want {
		t.Fatalf("%s: version, number of rows and their sum are %v, want %v", scenario, got, want)
	}
	t.Logf("%s: version %s serves %s of %d rows", scenario, got[0], got[1], n.rows)
}

// says fails unless the output of the CLI contains a text.
func says(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !words(text).MatchString(output) {
			t.Fatalf("the output does not contain %q:\n%s", text, output)
		}
	}
}
