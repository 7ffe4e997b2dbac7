package backups_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestStatusHidesSecretsInTheOutputOfAHealthCheck(t *testing.T) {
	t.Parallel()
	s := NewShop(t, WithForward)
	secrets := Values{"PASSWORD": "canary-1234"}
	s.MustApply(With(With(s.Config, "secrets_wo", secrets), "secrets_wo_version", 1))
	s.App().MustApply(Values{
		"name": "notes", "type": "generic-stateless", "image": "registry.example.net/web:1.0.0", "replicas": 1,
		"health": Values{"exec": Values{"command": []any{"healthy"}}}, "secrets_wo": secrets, "secrets_wo_version": 1,
	})
	for _, name := range []string{"shop-web", "notes-g0"} {
		s.Incus.SetHealth(name, launcher.Health{Status: launcher.Unhealthy, Output: "could not log in with canary-1234"})
	}

	client := s.Incus.Client(t)
	checker := monitor.NewChecker(client, s.Clock)
	overview, err := monitor.Inspect(t.Context(), client, checker, "homelab-ops-meta")
	s.Must(err)
	text, err := json.Marshal(overview)
	s.Must(err)
	if strings.Contains(string(text), "canary") || strings.Count(string(text), `"check_output":"could not log in with ${PASSWORD}"`) != 2 {
		t.Errorf("the status is %s", text)
	}
}
