package galera

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// disks adds files to a fake. Their keys are the instance's name followed by the path.
type disks struct {
	fake
	files map[string]string
}

func (d *disks) ReadFile(_ context.Context, instance, path string) (string, []string, error) {
	if d.files[instance+path] == "offline" {
		return "", nil, errors.New("offline")
	}
	return d.files[instance+path], nil, nil
}

func TestPlanNamesTheMemberThatBootstraps(t *testing.T) {
	for positions, want := range map[string]string{
		"9 2,10 2,8 2":       "starts the cluster: 1.",
		"9 2,9 2,9 1":        "starts the cluster: 1.", // member 1 wins the tie with its lower address
		"8 2,9 2,":           "starts the cluster: 1 or 2.",
		"8 2,9 2,removed":    "starts the cluster: 1.",
		"9 2,9 2,-1 unknown": "can't recover the cluster, because 2 may",
		",,":                 "0: unknown, because it did not shut down cleanly",
		"9 2,9 2,offline":    "2: unknown, because its files could not be read",
		"synced,9 2,synced":  "still runs on 0, 2.",
	} {
		d := &disks{fake{views: map[string]string{"0": "v 2", "2": "v 2"}}, map[string]string{}}
		c := renderer.Cluster{Machine: d}
		for n, at := range strings.Split(positions, ",") {
			name := fmt.Sprint(n)
			d.files[name+positionPath], d.files[name+membersPath] = at, fmt.Sprintf("10.0.0.%d list\n", 9-n)
			if at == "removed" {
				d.files[name+membersPath] = removed
			}
			c.Peers = append(c.Peers, renderer.Peer{Target: renderer.Target{Instance: name}, Running: at == "synced", Active: at != "removed"})
		}
		if got := (Renderer{}).Recovery(t.Context(), c); !strings.Contains(got, want) {
			t.Errorf("%s: want %q, got:\n%s", positions, want, got)
		}
	}
}

func TestRunningClusterKeepsItsName(t *testing.T) {
	spec, err := Renderer{}.Desired(renderer.App{AppSpec: renderer.AppSpec{Name: "db", Params: renderer.Params{"cluster_name": "shop"}}}, app.Identity{})
	if err != nil {
		t.Fatal(err)
	}
	d := &disks{fake{views: map[string]string{"0": "v 1"}}, map[string]string{}}
	for _, file := range spec.Files {
		d.files["0"+file.Path] = file.Content
	}
	for name, want := range map[string]string{"shop": "<nil>", "db": `set params.cluster_name to "shop"`} {
		c := renderer.Cluster{App: renderer.App{AppSpec: renderer.AppSpec{
			Name: name,
		}}, Machine: d, Peers: []renderer.Peer{{Target: renderer.Target{Instance: "0"}, Running: true, Active: true}}}
		if err := (Renderer{}).Preflight(t.Context(), c, renderer.StepAdd); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}
