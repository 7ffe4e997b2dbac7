//go:build lab

package bench

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// dataPairs replaces pairs in benchmarks with gigabytes.
const dataPairs = 3

// The volume of the App has 2 GB. Before each measurement, one file in a hundred changes.
const (
	volume   = "bench0-0-data"
	files    = 100_000
	fileSize = 20_000
)

// writeFiles writes every nth file of the volume, as of a time.
func (r *rig) writeFiles(pool string, nth int, at time.Time) {
	root := filepath.Join(r.lab.Server().Dir, "storage-pools", pool, "custom", r.client.Project()+"_"+volume)
	info, err := os.Stat(root)
	r.must(err)
	owner, content := info.Sys().(*syscall.Stat_t), make([]byte, fileSize)
	for n := 0; n < files; n += nth {
		file := filepath.Join(root, fmt.Sprint(n/1000), fmt.Sprint(n))
		_, _ = rand.Read(content) // never fails
		r.must(os.MkdirAll(filepath.Dir(file), 0o777))
		r.must(os.WriteFile(file, content, 0o666))
		r.must(os.Chown(file, int(owner.Uid), int(owner.Gid))) // as if the App had written it
		r.must(os.Chtimes(file, at, at))
	}
}

// refreshFloor copies the volume while the App runs. It returns the downtime of a stop, a copy of what has changed since, and a start.
func (r *rig) refreshFloor(from, to string, up func() bool) time.Duration {
	send := func(refresh bool) {
		source := incus.StorageVolumeSource{Pool: from, Name: volume, VolumeOnly: true, Refresh: refresh}
		copied := incus.StorageVolume{Name: "floor", Config: map[string]string{"user.floor": "1"}} // without the App's tags
		r.must(r.wait(r.client.CopyStoragePoolVolume(r.b.Context(), to, source, copied)))
	}
	send(false)
	r.writeFiles(from, 100, time.Now())
	defer func() { r.must(r.client.DeleteStoragePoolVolume(r.b.Context(), to, "floor")) }()
	return r.downtime(up, func() {
		r.must(r.setState("bench0", "stop"))
		send(true)
		r.must(r.setState("bench0", "start"))
	})
}

// BenchmarkDataFiles moves a volume between a dir pool and the lab's pool, and updates its App in the dir pool.
func BenchmarkDataFiles(b *testing.B) {
	l := lab.Attach(b)
	dir := l.ExtraPool(b, "dir")
	r := newRigIn(b, l)
	from := l.Pool()
	to := dir
	r.withData(-1, from)
	r.run(r.Apply)
	r.writeFiles(from, 1, time.Now().Add(-24*time.Hour))
	url := r.url("bench0")
	up := func() bool { return answers(url) }
	measure := func(what string, image int) {
		floor := r.refreshFloor(from, to, up) // first, because the provider moves the volume
		r.writeFiles(from, 100, time.Now())   // the provider copies recent files again
		r.withData(image, to)
		compare("downtime with 2 GB in 100,000 files, "+what, 1.5, r.downtime(up, func() { r.run(r.Apply) }), floor).section = largeVolume
	}
	for range dataPairs {
		measure("moved to another pool", -1)
		from, to = to, from
	}
	from, to = dir, dir
	for pair := range dataPairs {
		measure("updated in a dir pool", pair)
	}
	r.run(r.Destroy)
}
