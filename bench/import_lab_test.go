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

// shell returns how long a script takes, and the peak memory in MB of its largest process.
func (r *rig) shell(format string, arguments ...any) (time.Duration, float64) {
	r.b.Helper()
	cmd, began := exec.Command("bash", "-ec", fmt.Sprintf(format, arguments...)), time.Now()
	cmd.Stderr = os.Stderr
	took := time.Duration(0)
	peak, _ := r.usageOf(func(program string) bool { return filepath.Base(program) == "tar" }, func() { r.must(cmd.Run()); took = time.Since(began) })
	return took, peak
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
	create := func(from string) (took time.Duration, provider, toolbox float64) {
		r.must(r.Write("main.tf", fmt.Sprintf("resource \"homelabops_stack\" \"shop\" {\nname = \"shop\"\nfiles = [\"compose.yaml\"]\n"+
			"rollout = %s\nvolumes = { data = { import_from = %s } }\n}\n", rollout(), from)))
		toolbox, _ = r.usageOf(func(program string) bool { return program == "/sbin/init" }, func() {
			provider, _ = r.usage(func() { took = r.run(r.Apply).Took })
		})
		r.run(r.Destroy)
		r.must(r.client.DeleteStoragePoolVolume(b.Context(), r.lab.Pool(), "shop-data"))
		syscall.Sync()
		return took, provider, toolbox
	}
	empty, _, _ := create("null")
	for _, megabytes := range []int{200, 2000} {
		source := r.sourceFolder(megabytes)
		r.shell("cd %s; tar -C data -cf data.tar .; sync", source)
		for _, one := range [][3]string{{"a folder", "data", "tar -C data -c . | tar"}, {"a tar file", "data.tar", "tar -f data.tar"}} {
			what := fmt.Sprintf("import of %d MB from %s", megabytes, one[0])
			for pair := range dataPairs {
				var (
					here, floor            time.Duration
					provider, toolbox, tar float64
				)
				inTurn(pair, func() { here, provider, toolbox = create(fmt.Sprintf("%q", filepath.Join(source, one[1]))) }, func() {
					floor, tar = r.shell("cd %s; mkdir %s; %s -xC %[2]s; sync -f %[2]s", source, target, one[2])
					r.shell("rm -r %s; sync", target)
				})
				compare(what, 0, here, empty+floor)
				record(what+": tar alone", " s", 0, floor.Seconds())
				record(what+": memory of the provider", " MB", 0, provider)
				record(what+": memory on the server", " MB", 0, toolbox)
				record("memory of tar", " MB", 0, tar)
			}
		}
	}
}
