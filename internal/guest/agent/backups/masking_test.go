package backups

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"log"
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// monitor keeps the text of the pings.
type monitor struct{ bytes.Buffer }

func (m *monitor) RoundTrip(r *http.Request) (*http.Response, error) {
	_, err := io.Copy(m, r.Body)
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, err
}

func TestAPingAndTheLogAreShortPlainAndWithoutSecrets(t *testing.T) {
	var (
		pings  monitor
		logged bytes.Buffer
	)
	secrets := backup.Secrets{Variables: map[string]string{"PASSWORD": "canary-1"}, PingURL: "https://ping.invalid/canary-2"}
	secrets.Settings.Repository = "rest:https://me:canary-3@nas.invalid/"
	p := New(secrets, Env{Incus: &incus.Client{}, Clock: retry.SystemClock{}, PingTransport: &pings, Log: log.New(&logged, "", 0)})

	login := base64.StdEncoding.EncodeToString([]byte("user:canary-1"))
	said := strings.Join([]string{"\x1bccanary-1", login, secrets.PingURL, secrets.Settings.Repository}, " ")
	failure := errors.New(said + strings.Repeat("\n"+strings.Repeat("x", 10_000), 100))
	if err := p.ping(t.Context(), failure); err != nil {
		t.Fatal(err)
	}
	p.Log.Print(failure)

	for limit, text := range map[int]string{maxPingBytes: pings.String(), 33 << 10: logged.String()} {
		leaks := strings.Contains(text, "canary") || strings.Contains(text, login[8:16])
		if len(text) > limit || leaks || !strings.HasPrefix(text, "${PASSWORD} ") {
			t.Errorf("a message has %d bytes: %.200q", len(text), text)
		}
	}
}
