package rollout_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestIncusRestartsOnlyPromotedInstances(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.App.Config = map[string]string{"boot.autorestart": "true"}
		s.MustCreate()
		restart := func() string {
			i, _ := s.Server.Instance("web-g1")
			return i.Config["boot.autorestart"]
		}
		var before string
		s.Server.Meanwhile(1, incustest.To(http.MethodPatch, "/1.0/instances/web-g1"), func(context.Context) bool {
			before = restart()
			return true
		})
		s.Must(s.Upgrade("1.1.0"))
		if after := restart(); before != "false" || after != "true" {
			t.Errorf("boot.autorestart is %q before the promotion and %q after it", before, after)
		}
	})
}
