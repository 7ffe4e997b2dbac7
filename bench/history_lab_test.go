//go:build lab

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// command returns how long a command of homelabops takes.
func (r *rig) command(arguments ...string) time.Duration {
	r.b.Helper()
	cmd := exec.CommandContext(r.b.Context(), filepath.Join(r.built, "terraform-provider-homelabops"), arguments...)
	cmd.Dir = r.Dir
	syscall.Sync()
	began := time.Now()
	if out, err := cmd.CombinedOutput(); err != nil {
		r.b.Fatalf("%s: %v\n%s", arguments, err, out)
	}
	return time.Since(began)
}

// BenchmarkReadBackups searches many backups for one file, and copies many small files out of a backup.
func BenchmarkReadBackups(b *testing.B) {
	r := newRig(b)
	source := r.sourceFolder(1)
	r.must(os.Mkdir(source+"/ours", 0o700))
	for n := range 50_000 {
		file := filepath.Join(source, "data", "small", fmt.Sprint(n/500), fmt.Sprint(n))
		r.must(os.MkdirAll(filepath.Dir(file), 0o755))
		r.must(os.WriteFile(file, []byte(strings.Repeat(fmt.Sprintln(n), 150)), 0o644))
		r.must(os.Chown(file, 1000, 1000))
	}
	r.must(r.Write("compose.yaml", `{volumes: {data: }, services: {web: {image: "example/service:1", restart: always, volumes: [data:/cache]}}}`))
	r.must(r.Write("main.tf", fmt.Sprintf(backupConfig, source, rollout(), "")))
	r.run(r.Apply)
	for range 5 {
		r.inAgent("backup now")
	}

	r.compareCopies()
	r.compareSearches()
	r.run(r.Destroy)
}

func (r *rig) compareCopies() {
	for pair := range dataPairs {
		removed, err := r.client.ExecInstance(r.b.Context(), "shop-web", incus.ExecPost{Command: []string{"rm", "-r", "/cache/small"}})
		if r.must(err); removed.ExitCode != 0 {
			r.b.Fatalf("the files were not copied back: %s", removed.Stderr)
		}

		var back, down time.Duration
		fetch := func(to string) time.Duration { return r.command("cp", "--backup", "latest", "shop:/cache/small", to) }
		inTurn(pair, func() { back = fetch("shop:/cache/") }, func() { down = fetch(r.b.TempDir()) })
		compare("50,000 small files copied back, compared with their download", 3, back, down).section = readBackups
	}
}

// compareSearches multiplies the five backups with `restic rewrite`, which copies each of them to another time. The file has few
// neighbours, because restic would otherwise spend so long on reading them that the provider's share would not show.
func (r *rig) compareSearches() {
	count := 5
	for _, wanted := range []int{40, 400} {
		for ; count < wanted; count += min(count, wanted-count) {
			r.inAgent(fmt.Sprintf(`backup restic rewrite --quiet --new-time "2020-01-01 00:%02d:%02d" $(backup restic list snapshots | head -n %d)`,
				count/60, count%60, min(count, wanted-count)))
		}

		for pair := range 5 {
			var here, floor time.Duration
			inTurn(pair, func() { here = r.command("history", "shop:/cache/0/1") }, func() {
				floor = r.inAgent("backup restic find --no-lock /backup/shop/shop-data/0/1")
			})
			compare(fmt.Sprintf("`history` of a file in %d backups, compared with `restic find`", wanted), 2, here, floor).section = readBackups
		}
	}
}
