package recovery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

func TestWhichPoolCanBeBackedUp(t *testing.T) {
	const spread = "on several nodes"
	dir, local := fleet.Pool{Driver: "dir", Reach: fleet.Local}, fleet.Pool{Driver: "zfs", Reach: fleet.Local}
	remote := fleet.Pool{Driver: "ceph", Reach: fleet.EveryNode}
	onTwoNodes := []volume.Stored{{Location: inventory.Location{Node: "m1"}}, {Location: inventory.Location{Node: "m2"}}}
	for _, c := range []struct {
		what              string
		pool              fleet.Pool
		replicas, volumes int
		node              string
		stored            []volume.Stored
		maxPause          time.Duration
		source            *app.Source
		want              string
	}{
		{what: "snapshots", pool: local, replicas: 1, volumes: 1},
		{what: "a copy", pool: dir, want: "has the driver dir"},
		{what: "a copy with max_pause", pool: dir, maxPause: time.Minute},
		{what: "two replicas", pool: local, replicas: 2, volumes: 1, want: spread},
		{what: "two on one node", pool: local, replicas: 2, volumes: 1, node: "m1"},
		{what: "two without volumes", pool: local, replicas: 2},
		{what: "two on a remote pool", pool: remote, replicas: 2, volumes: 1},
		{what: "an upstream on another node", pool: local, stored: onTwoNodes, want: spread},
		{what: "a cluster", pool: local, replicas: 3, volumes: 1, stored: onTwoNodes, source: &app.Source{}},
		{what: "a cluster without snapshots", pool: dir, maxPause: time.Minute, source: &app.Source{}, want: "a running member"},
	} {
		j := jobFor(renderer.AppSpec{Volumes: make([]renderer.Volume, c.volumes)}, c.replicas)
		j.Wants[0].Node = c.node
		j.live.Volumes = c.stored
		j.MaxPause = c.maxPause
		j.clusterSource = c.source
		if err := inventory.Errors(j.checkPool(c.pool)); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v", c.what, err)
		}
	}
}

func TestWhichRestoreNeedsItsBuildFromTheRegistry(t *testing.T) {
	for _, c := range []struct {
		image, digest string
		needs         bool
	}{
		{"web:1", "sha256:old", true},
		{"web:1", "sha256:runs", false},
		{"web:0", "sha256:old", false},
		{"web:1", "", false},
	} {
		j := jobFor(renderer.AppSpec{Image: "web:1"}, 1)
		j.live.Instances = []incus.Instance{{Config: map[string]string{app.KeyDigest: "sha256:runs"}}}
		var then backup.App
		then.Image, then.Digest = c.image, c.digest
		if got := j.downloadsBuild(j.Wants[0], then); got != c.needs {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
