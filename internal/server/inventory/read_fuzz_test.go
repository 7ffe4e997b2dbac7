package inventory

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func FuzzUpstreams(f *testing.F) {
	for _, text := range []string{``, `null`, `{}`, `{"db":{"App":"db","Replicas":[{"Instance":"db-g0","Address":"10.0.0.5"}]}}`, `{"db":null}`, `[]`, `{"db":{}`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		b, err := UpstreamsOf(map[string]string{app.KeyUpstreams: text})
		if err != nil {
			if !strings.Contains(err.Error(), app.KeyUpstreams) {
				t.Errorf("the error does not name the key: %v", err)
			}
			return
		}
		again, err := UpstreamsOf(map[string]string{app.KeyUpstreams: b.Text()})
		if err != nil || again.Text() != b.Text() || len(again.Differing(b)) > 0 {
			t.Errorf("%q became %s, and %s after it was written and read again (%v)", text, b.Text(), again.Text(), err)
		}
		_ = b.Contain("db-g0")
	})
}

func FuzzSuspension(f *testing.F) {
	for _, text := range []string{``, `null`, `{}`, `{"devices":{"eth0":{"type":"nic"}}}`, `{"last_used":"2026-01-01T00:00:00Z"}`, `{"autostart":"true"}`, `{"devices":null`, `[]`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		raw := &incus.Instance{Name: "web-g0", Config: map[string]string{app.KeySuspension: text}}
		_, there, err := SuspensionOf(raw)
		if !there {
			t.Errorf("%q: SuspensionOf found no suspension", text)
		}
		if err != nil && IsSuspended(raw) {
			t.Errorf("%q: suspended, although the tag can't be read: %v", text, err)
		}
	})
}
