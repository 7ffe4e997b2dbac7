//go:build lab

package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// backupConfig needs the result of sourceFolder, the argument rollout, and backup.restore of a copy, or "" for no copy.
const backupConfig = `resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = "%[1]s/ours"
  schedule   = "@every 9000h"
  secrets_wo = { RESTIC_PASSWORD = "secret" }
  secrets_wo_version = 1
}
resource "homelabops_stack" "shop" {
  name    = "shop"
  files   = ["compose.yaml"]
  rollout = %[2]s
  volumes = { data = { import_from = "%[1]s/data" } }
  backup  = { to = homelabops_backup.offsite.id }
}
resource "homelabops_stack" "copy" {
  for_each = toset(compact([%[3]q]))
  name     = "copy"
  files    = ["compose.yaml"]
  rollout  = %[2]s
  backup   = { to = homelabops_backup.offsite.id, from = "shop", restore = each.key }
}
`

const theAgent = "backup-offsite"

// inAgent returns how long a script takes in the agent's container.
func (r *rig) inAgent(script string) time.Duration {
	r.b.Helper()
	syscall.Sync()
	began := time.Now()
	result, err := r.client.ExecInstance(r.b.Context(), theAgent, incus.ExecPost{Command: []string{"sh", "-ec", script}})
	if r.must(err); result.ExitCode != 0 {
		r.b.Fatalf("%s: %s", script, result.Stderr)
	}
	return time.Since(began)
}

// comparePause compares the pause that the agent has recorded for its last backup with the bare requests.
func (r *rig) comparePause() {
	ctx, pool := r.b.Context(), r.lab.Pool()
	both := func(do func(name string) error) {
		var calls errgroup.Group
		for _, name := range []string{"shop-data", "shop-db"} { // instances and volumes
			calls.Go(func() error { return do(name) })
		}
		r.must(calls.Wait())
	}
	syscall.Sync()
	began := time.Now()
	both(func(name string) error { return r.setState(name, "freeze") })
	both(func(name string) error {
		return r.wait(r.client.CreateStoragePoolVolumeSnapshot(ctx, pool, name, "floor"))
	})
	both(func(name string) error { return r.setState(name, "unfreeze") })
	floor := time.Since(began)
	both(func(name string) error {
		return r.wait(r.client.DeleteStoragePoolVolumeSnapshot(ctx, pool, name, "floor"))
	})
	agent, _, err := r.client.GetInstance(ctx, theAgent)
	r.must(err)
	var status backup.Status
	r.must(json.Unmarshal([]byte(agent.Config["user.backup.shop"]), &status))
	compare("pause of the application during a backup of 2 GB", 1.3, status.Pause, floor).section = backups
}

// BenchmarkDataBackup backs up a stack with two volumes to a folder of the server. Plain restic runs in the same container, on the live volume.
func BenchmarkDataBackup(b *testing.B) {
	r := newRig(b)
	source := r.sourceFolder(2000)
	r.must(os.Mkdir(source+"/ours", 0o700))
	r.must(r.Write("compose.yaml", `{volumes: {data: , db: }, services: {
  data: {image: "example/service:1", restart: always, volumes: [data:/cache]}, db: {image: "example/service:1", restart: always, volumes: [db:/cache]}}}`))
	apply := func(restore string) time.Duration {
		r.must(r.Write("main.tf", fmt.Sprintf(backupConfig, source, rollout(), restore)))
		syscall.Sync()
		return r.run(r.Apply).Took
	}
	copyOf := func(restore string) time.Duration {
		took := apply(restore)
		apply("")
		for _, name := range []string{"copy-data", "copy-db"} {
			r.must(r.client.DeleteStoragePoolVolume(b.Context(), r.lab.Pool(), name))
		}
		return took
	}
	apply("")
	empty := copyOf("none")
	live := map[string]map[string]string{
		"live":   {"type": "disk", "pool": r.lab.Pool(), "source": "shop-data", "path": "/live"},
		"folder": {"type": "disk", "source": source + "/ours", "path": "/ours", "shift": "true"},
	}
	r.must(r.client.PatchInstance(b.Context(), theAgent, incus.InstancePatch{Devices: live}, ""))
	goals := map[string]float64{"first": 1.2, "second": 1.5}
	const plain = "RESTIC_PASSWORD=secret XDG_CACHE_HOME=/var/cache restic --quiet --repo /ours/plain "
	for pair := range dataPairs {
		r.inAgent("rm -r /ours/*; backup restic init; " + plain + "init")
		var here, floor time.Duration
		for _, which := range []string{"first", "second"} {
			inTurn(pair, func() { here = r.inAgent("backup now") }, func() { floor = r.inAgent(plain + "backup /live") })
			compare(which+" backup of the same 2 GB", goals[which], here, floor).section = backups
			r.comparePause()
		}
		inTurn(pair, func() { here = copyOf("latest") }, func() {
			floor = r.inAgent(plain + "restore latest --target /restored; sync")
			r.inAgent("rm -r /restored")
		})
		compare("restore of a backup of 2 GB", 1.2, here, empty+floor).section = backups
	}
	r.run(r.Destroy)
}
