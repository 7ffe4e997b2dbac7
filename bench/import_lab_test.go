//go:build lab

package bench

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// shell returns how long a script takes.
func (r *rig) shell(format string, arguments ...any) time.Duration {
	r.b.Helper()
	cmd := exec.Command("bash", "-ec", fmt.Sprintf(format, arguments...))
	cmd.Stderr = os.Stderr

	began := time.Now()
	r.must(cmd.Run())
	return time.Since(began)
}

// sourceFolder returns a folder on a disk, whose subfolder "data" has files of 200 kB.
func (r *rig) sourceFolder(megabytes int) string {
	folder, err := os.MkdirTemp("/var/tmp", "source-")
	r.must(err)
	r.b.Cleanup(func() { os.RemoveAll(folder) })
	content := make([]byte, 200_000)
	for n := range 5 * megabytes {
		file := filepath.Join(folder, "data", fmt.Sprint(n/100), fmt.Sprint(n))
		_, _ = rand.Read(content) // never fails
		r.must(os.MkdirAll(filepath.Dir(file), 0o755))
		r.must(os.WriteFile(file, content, 0o644))
	}
	return folder
}

// BenchmarkDataImport creates a stack with an import. Its floor is the same apply without one, and tar into the same pool.
func BenchmarkDataImport(b *testing.B) {
	r := newRig(b)
	r.must(r.Write("compose.yaml", `{services: {web: {image: "example/service:1", volumes: [data:/cache]}}, volumes: {data: }}`))
	target := filepath.Join(r.lab.Server().Dir, "storage-pools", r.lab.Pool(), "floor")
	create := func(from string) (took time.Duration, megabytes float64) {
		r.must(r.Write("main.tf", fmt.Sprintf("resource \"homelabops_stack\" \"shop\" {\nname = \"shop\"\nfiles = [\"compose.yaml\"]\n"+
			"rollout = %s\nvolumes = { data = { import_from = %s } }\n}\n", rollout(), from)))
		megabytes, _ = r.usage(func() { took = r.run(r.Apply).Took })
		r.run(r.Destroy)
		r.must(r.client.DeleteStoragePoolVolume(b.Context(), r.lab.Pool(), "shop-data"))
		syscall.Sync()
		return took, megabytes
	}

	empty, _ := create("null")
	source := r.sourceFolder(2000)
	r.shell("cd %s; tar -C data -cf data.tar .; sync", source)
	for _, one := range [][3]string{{"a folder", "data", "tar -C data -c . | tar"}, {"a tar file", "data.tar", "tar -f data.tar"}} {
		for pair := range dataPairs {
			var here, floor time.Duration
			var megabytes float64
			inTurn(pair, func() { here, megabytes = create(fmt.Sprintf("%q", filepath.Join(source, one[1]))) }, func() {
				floor = r.shell("cd %s; mkdir %s; %s -xC %[2]s; sync -f %[2]s", source, target, one[2])
				r.shell("rm -r %s; sync", target)
			})
			compare("import of 2 GB from "+one[0], 0, here, empty+floor).section = imports
			record("memory of the provider in an import", " MB", 0, megabytes)
		}
	}
}
