package restore

import (
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

func TestWhichAddedVolumesARollbackNames(t *testing.T) {
	opened := time.Date(2026, 3, 14, 9, 30, 0, 0, time.UTC)
	instance := func(name, group, stack, volume, readOnly string) *inventory.Instance {
		devices := map[string]map[string]string{"data": {"type": "disk", "pool": "default", "source": volume, "readonly": readOnly}}
		i := &inventory.Instance{Config: map[string]string{app.KeyPending: group, app.KeyStack: stack}, Devices: devices}
		i.Name = name
		i.Mounts = inventory.MountsOf(devices)
		return i
	}

	for _, c := range []struct {
		what      string
		candidate *inventory.Instance
		idle      bool
		want      []string
	}{
		{what: "a new volume of a service", candidate: instance("new", "run", "blog", "added", ""), want: []string{"added"}},
		{what: "a service that has never run", candidate: instance("new", "run", "blog", "added", ""), idle: true},
		{what: "a read-only mount", candidate: instance("new", "run", "blog", "added", "true")},
		{what: "the instance of an App", candidate: instance("new", "run", "", "added", "")},
		{what: "a volume that the old instance has too", candidate: instance("new", "run", "blog", "cache", "")},
		{what: "a volume of the restore point", candidate: instance("new", "run", "blog", "kept", "")},
	} {
		j := Journal{RolloutID: "run", LastStart: opened, Point: Point{Volumes: []Volume{{Name: "kept"}}}}
		replica := &inventory.Replica{Active: instance("old", "", "blog", "cache", ""), Candidate: c.candidate}
		started := startTimes{"old": opened.Add(time.Minute)}
		if !c.idle {
			started["new"] = opened.Add(time.Minute)
		}

		got := j.addedVolumes([]inventory.App{{Replicas: map[string]*inventory.Replica{"0": replica}}}, started)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: it names %q, want %q", c.what, got, c.want)
		}
	}
}
