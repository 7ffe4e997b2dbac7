package volume

import (
	"context"
	"errors"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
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

// oneVolume is a server whose pools list only that volume.
type oneVolume struct {
	Incus
	volume Stored
}

func (o oneVolume) GetStoragePoolVolumes(context.Context, string, incus.Names) ([]incus.StorageVolume, error) {
	return []incus.StorageVolume{o.volume.StorageVolume}, nil
}

func TestNewMemberIsRefusedTheVolumeOfAnEarlierCluster(t *testing.T) {
	joins := Replica{JoinsCluster: true}
	for _, c := range []struct {
		what, volume            string
		replica                 Replica
		shared, founds, refused bool
	}{
		{what: "kept data", volume: ofWeb, replica: joins, refused: true},
		{what: "never promoted", volume: ofWeb + " phase=candidate", replica: joins},
		{what: "still mounted", volume: ofWeb + " used", replica: joins},
		{what: "of another App", volume: ofWeb + " app=blog", replica: joins},
		{what: "shared", volume: ofWeb, replica: joins, shared: true},
		{what: "for a new cluster", volume: ofWeb, replica: joins, founds: true},
		{what: "for a recreated member", volume: ofWeb},
		{what: "for an interrupted apply", volume: ofWeb, replica: Replica{JoinsCluster: true, Candidate: &inventory.Instance{}}},
	} {
		have := stored(c.volume)
		s := &Store{Env: Env{Incus: oneVolume{volume: have}}, App: "web", PerGeneration: true}
		want := Volume{Want: renderer.Volume{Name: "data", Shared: c.shared}, Name: have.Name, Pool: have.Pool}
		var task plan.Task
		if !c.founds {
			task.Steps.Forward = plan.Sequence{{plan.CheckCluster}}
		}

		problems, err := s.Of(c.replica).checkKeptAnywhere(t.Context(), task, want)

		if err != nil || errors.Is(inventory.Errors(problems), inventory.ErrExists) != c.refused {
			t.Errorf("%s: got %v, %v", c.what, problems, err)
		}
	}
}
