//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// counter counts in two files until it is stopped. The file "mapped" keeps its size and its time, as one that is written through mmap.
// The file "old" is never written again.
const counter = `cd /data; trap 'exit 0' TERM
[ -e plain ] && { cat mapped plain >/found; httpd -p 8080; while :; do sleep 3600 & wait; done; }
echo old >old; touch -d 2020-01-01 old; touch then mapped; chown 999 mapped; chmod 600 mapped; httpd -p 8080; n=10000000
while :; do n=$((n+1)); echo $n 1<>mapped; touch -r then mapped; echo $n 1<>plain; sleep 0.2; done`

func moverConfig(more string) string {
	return fmt.Sprintf(`resource "homelabops_instance" "mover" {
  name    = "mover"
  image   = "example/service:1"
  command = ["sh", "-c", %q]
  health  = { tcp = { port = 8080 }, %s }
  rollout = { min_healthy_time = "1s", settle_time = "1s", allow_downtime = true }
  %s
}
`, counter, slowChecks, more)
}

// movesAhead applies a configuration that moves the volume of counter, and checks that the new instance has found its last count in both files.
func movesAhead(t *testing.T, run *cli, config string, incus func(...string) string) {
	t.Helper()
	run.w.Env = append(run.w.Env, "TF_LOG_PROVIDER=INFO")
	out := run.applies(config)
	run.w.Env = run.w.Env[:len(run.w.Env)-1]
	if strings.Count(out, "only_changes=false") != 1 || strings.Count(out, "only_changes=true") != 1 {
		t.Errorf("want one whole copy and one of the changes:\n%s", out)
	}
	found := strings.Fields(incus("exec", "mover", "--", "cat", "/found", "/data/old"))
	if len(found) != 3 || found[0] != found[1] || found[0] < "10000050" || found[2] != "old" {
		t.Errorf("the new instance has found %v, want the same count twice, from after the first copy", found)
	}
	t.Log(named(t, out, `(was down for \S+)`)[0])
	run.settled()
}

func movesBetweenPools(t *testing.T, l *lab.Lab, from, to string) {
	t.Helper()
	s := newStageOn(t, l)
	run := s.cli()
	in := func(pool string) string {
		return s.provider() + moverConfig(fmt.Sprintf(`volumes = { data = { path = "/data", size = "64MiB", pool = %q } }`, pool))
	}
	run.apply(in(from))
	movesAhead(t, run, in(to), s.incus)
	if left := s.incus("storage", "volume", "snapshot", "list", to, "mover-data", "--format", "csv"); strings.TrimSpace(left) != "" {
		t.Errorf("snapshots are left: %s", left)
	}
	run.destroy()
}

func TestOfficialMoveCopiesAhead(t *testing.T) {
	t.Parallel()
	for _, drivers := range sample.Of(t, 1, [][2]string{{"btrfs", "btrfs"}, {"btrfs", "dir"}, {"dir", "btrfs"}}) {
		t.Run(drivers[0]+" to "+drivers[1], func(t *testing.T) {
			t.Parallel()
			l := lab.Attach(t)
			movesBetweenPools(t, l, l.ExtraPool(t, drivers[0]), l.ExtraPool(t, drivers[1]))
		})
	}
	t.Run("to another node", func(t *testing.T) {
		t.Parallel()
		s := newPrivateScene(t)
		s.ShareRegistry(t)
		run := &cli{t: t, w: s.w}
		on := func(node string) string {
			return s.block() + moverConfig(fmt.Sprintf("node = %q\nvolumes = { data = { path = \"/data\" } }", node))
		}
		run.apply(on("m2"))
		movesAhead(t, run, on("m3"), func(arguments ...string) string {
			out, err := s.Incus(t.Context(), arguments...)
			s.do(err)
			return out
		})
	})
}

func TestOnHostMoveBetweenZFSPools(t *testing.T) {
	h := lab.AttachHost(t)
	movesBetweenPools(t, h.Lab, lab.HostZFS, h.ExtraPool(t, "zfs"))
}
