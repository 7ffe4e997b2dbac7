package volume

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestDataOfADeletedInstanceIsFound(t *testing.T) {
	candidate := &inventory.Instance{OwnDevices: map[string]map[string]string{"data": {"type": "disk", "source": "db-0-data-g1"}}}
	for adopted, want := range map[string]bool{"": false, "db-0-data-g1": false, "db-0-data": true} {
		s := Store{Volumes: []renderer.Volume{{Name: "data"}}, adopted: map[volumeKey]string{{"0", "data"}: adopted}}
		if got := s.DataElsewhere("0", candidate); got != want {
			t.Errorf("data in %q: got %t", adopted, got)
		}
	}
}
