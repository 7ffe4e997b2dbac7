//go:build lab

package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

const (
	restingServices = 60
	restingTime     = time.Minute
	watcher         = "^/.launcher\x00watch\x00$"
)

// busyTime returns the CPU time that the whole machine uses in restingTime.
func busyTime() time.Duration {
	const tick = 10 * time.Millisecond
	read := func() (ticks int) {
		for _, column := range []int{0, 1, 2, 5, 6} { // user, nice, system, irq and softirq
			ticks += field("/proc/stat", "cpu ", column)
		}
		return ticks
	}

	time.Sleep(restingTime / 4) // the starts are over
	before := read()
	time.Sleep(restingTime)
	return time.Duration(read()-before) * tick
}

// processMemory returns the sum of some lines of smaps_rollup, in MB, for each process on this machine whose command line matches a pattern.
func processMemory(pattern string, lines ...string) (all []float64) {
	commandLine := regexp.MustCompile(pattern)
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		if command, _ := os.ReadFile(process + "/cmdline"); !commandLine.Match(command) {
			continue
		}
		kilobytes := 0
		for _, line := range lines {
			kilobytes += field(process+"/smaps_rollup", line+":", 0)
		}
		all = append(all, float64(kilobytes)*1024/1e6)
	}
	return all
}

// BenchmarkAtRest measures what the health checks of a home cost between two applies.
func BenchmarkAtRest(b *testing.B) {
	w := twins{rig: newRig(b), docker: docker.Start(b, "library/probe:latest")}
	file := "services:\n"
	for n := range restingServices / 2 { // a stack has at most 50
		file += fmt.Sprintf("  s%d: {image: probe, restart: always, healthcheck: {test: pidof httpd, interval: 10s}}\n", n)
	}
	w.must(os.Mkdir(filepath.Join(w.Dir, "shop"), 0o755))
	w.must(w.Write("shop/compose.yaml", file))
	w.must(w.Write("main.tf", `resource "homelabops_stack" "rest" {
  count   = 2
  name    = "rest${count.index}"
  files   = ["shop/compose.yaml"]
  rollout = `+rollout()+"\n}\n"))

	inBoth := func(arguments ...string) {
		for _, name := range []string{"rest0", "rest1"} {
			w.compose(append([]string{"--project-name", name}, arguments...)...)
		}
	}
	inBoth("up", "--wait", "--pull", "never")
	there := busyTime()
	inBoth("down", "--timeout", "0")

	w.apply()
	here := busyTime()
	own, anonymous := processMemory(watcher, "Private_Clean", "Private_Dirty"), processMemory(watcher, "Anonymous")
	if len(own) != restingServices {
		b.Fatalf("%d watchers run", len(own))
	}
	w.run(w.Destroy)

	compare("60 idle services with health checks: CPU time per minute", 1, here, there).section = atRest
	record("extra memory per container, for the launcher", " MB", 4, median(own)).section = atRest
	record("extra memory per container that the kernel can't reclaim", " MB", 0, median(anonymous)).section = atRest
}
