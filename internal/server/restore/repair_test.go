package restore

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestOnlyTheRepairOfAFailedRecoveryCancelsARollback(t *testing.T) {
	type tags = map[string]string
	candidate, promoted := tags{app.KeyPhase: string(app.Candidate)}, tags{app.KeyPhase: string(app.Active), app.KeyPending: "a"}
	for what, c := range map[string]struct {
		instances  []tags
		isRestored bool
		want       bool
	}{
		"a failed recovery":                    {[]tags{candidate}, true, true},
		"one in which a service has started":   {[]tags{promoted, candidate}, true, true},
		"a failed creation on existing data":   {[]tags{candidate}, false, false},
		"an update that has restored a volume": {[]tags{{app.KeyPhase: string(app.Active)}, candidate}, true, false},
	} {
		l := Live{Volumes: make([]volume.Stored, 2)}
		if c.isRestored {
			l.Volumes[1].Config = tags{app.KeyRestoring: "c1043ee8"}
		}
		for _, config := range c.instances {
			var raw incus.Instance
			raw.Config = config
			l.Instances = append(l.Instances, raw)
		}
		if got := l.isFailedRecovery(); got != c.want {
			t.Errorf("%s: got %t", what, got)
		}
	}
}
