//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// overlayApp returns an App on the OVN network lab.HostOverlay, with one port of an address.
func overlayApp(name, kind, image string, replicas int, listen string, port, target int, more ...string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = %q
  image    = %q
  replicas = %d
  network  = %q
  rollout  = { min_healthy_time = "2s", healthy_deadline = "5m", settle_time = "2s", drain_timeout = "20s" }
  endpoint = { listen_address = %q, ports = [{ listen = %d, target = %d }] }
  %s
}
`, name, kind, image, replicas, lab.HostOverlay, listen, port, target, strings.Join(more, "\n  "))
}

// answer returns the body of the response to a request on a new connection.
func answer(ctx context.Context, url string, limit time.Duration) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: limit}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s", response.Status)
	}
	return strings.TrimSpace(string(body)), err
}

// awaitAnswers waits until 20 requests in a row succeed and have the given number of different answers. It returns how many requests
// have failed, and when the last of them was sent.
func awaitAnswers(t *testing.T, url string, different int) (failed int, last time.Time) {
	t.Helper()
	for end := time.Now().Add(3 * time.Minute); ; {
		seen := map[string]bool{}
		var err error
		for n := 0; n < 20 && err == nil; n++ {
			var body string
			sent := time.Now()
			if body, err = answer(t.Context(), url, 900*time.Millisecond); err != nil { // a repeated SYN would hide the failure
				failed, last = failed+1, sent
			}
			seen[body] = true
			time.Sleep(100 * time.Millisecond)
		}
		if err == nil && len(seen) == different {
			return failed, last
		}
		if time.Now().After(end) {
			t.Fatalf("%s has the answers %v (%v), want %d different ones", url, seen, err, different)
		}
	}
}
