package retained

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestWhichCandidateCountsAsTried(t *testing.T) {
	offline := &inventory.Instance{State: inventory.Unreachable}

	for _, c := range []struct {
		what    string
		isStack bool
		replica inventory.Replica
		want    int
	}{
		{"the first instance of a service", true, inventory.Replica{Candidate: &inventory.Instance{}}, 1},
		{"the first instance of an App", false, inventory.Replica{Candidate: &inventory.Instance{}}, 0},
		{"the candidate of an update", true, inventory.Replica{Active: &inventory.Instance{}, Candidate: &inventory.Instance{}}, 0},
		{"a candidate on an offline node", true, inventory.Replica{Candidate: offline}, 0},
		{"no candidate", true, inventory.Replica{}, 0},
	} {
		w := Workload{IsStack: c.isStack, Apps: []inventory.App{{Replicas: map[string]*inventory.Replica{"0": &c.replica}}}}
		if got := len(w.writableCandidates()); got != c.want {
			t.Errorf("%s: %d are tried, want %d", c.what, got, c.want)
		}
	}
}
