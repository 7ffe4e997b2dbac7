package rollout_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
)

// cloudInit makes cloud-init run for 10 s in each new instance, and end with the given errors: a JSON array.
func (s *sim) cloudInit(failures string) {
	s.Desired.App.Config = map[string]string{"cloud-init.user-data": "#cloud-config"}
	s.Desired.App.Files = []renderer.File{
		{Path: "/run/cloud-init/status.json"}, {Path: "/var/lib/cloud/data/status.json"}, {Path: "/var/log/cloud-init-output.log", Content: "unknown package ngnix\n"},
	}
	client, start := s.Server.Client(s.T), s.Server.OnStart
	s.Server.OnStart = func(i incus.Instance) error {
		time.AfterFunc(10*time.Second, func() {
			for _, folder := range []string{"/var/lib/cloud/data", "/run/cloud-init"} {
				result := incus.File{Content: strings.NewReader(`{"v1": {"errors": ` + failures + `}}`)}
				must(s.T, client.CreateInstanceFile(s.T.Context(), i.Name, folder+"/result.json", result))
			}
		})
		return start(i)
	}
}

func TestHealthGateWaitsForCloudInit(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.cloudInit("[]")
		s.Health = func(_, _ string, age time.Duration) error {
			if age < 10*time.Second {
				t.Errorf("health check %s after the start, while cloud-init was running", age)
			}
			return nil
		}
		s.MustCreate()
	})
}

func TestFailureOfCloudInitEndsTheRun(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.cloudInit(`["('package-update-upgrade-install', …)"]`)
		s.Desired.Rollout.HealthyDeadline = time.Hour
		s.Health = func(string, string, time.Duration) error { return errors.New("connection refused") }
		began := time.Now()
		_, err := s.Create()
		if took := time.Since(began); took > time.Minute {
			t.Errorf("the run took %s", took)
		}
		s.Fails(rollout.Result{}, err).As(rollout.ErrGate, "cloud-init failed; connection refused", "Last output of web-g0:\nunknown package ngnix")
	})
}

func TestImageWithoutCloudInitIsReported(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Config = map[string]string{"cloud-init.user-data": "#cloud-config"}
		s.MustCreate() // succeeds without cloud-init, because the software may be preinstalled
		s.Unhealthy("web-g1")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "cloud-init does not run", "connection refused")
	})
}
