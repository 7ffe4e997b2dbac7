package deploy

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

func TestWhichVolumesAMoveCopies(t *testing.T) {
	for _, c := range []struct {
		what, node, log string
		fate            volume.Fate
		copied          bool
	}{
		{"the data on another node", "m1", "", volume.Stays, true},
		{"the data that is there already", "m2", "", volume.Stays, false},
		{"a log", "m1", "true", volume.Stays, false},
		{"the source of an earlier move", "m1", "", volume.Superseded, false},
	} {
		v := volume.Judged{Fate: c.fate}
		v.Node = c.node
		v.Config = map[string]string{app.KeyLog: c.log}
		if got := len(Leaving([]volume.Judged{v}, "m2")) > 0; got != c.copied {
			t.Errorf("%s: it is copied: %t", c.what, got)
		}
	}
}
