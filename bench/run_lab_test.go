//go:build lab

package bench

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

const (
	waitingJobs = 5
	jobCommand  = "^/.launcher\x00$" // the launcher of a service has replaced itself with the program
)

// firstOutput returns how long a command takes to print its first line. shell runs a script in the folder of the project.
func (w twins) firstOutput(command string, shell func(script string) (string, error)) time.Duration {
	const now = "read -r now _ </proc/uptime; echo $now" // in steps of 10 ms; the `date` beside Docker has only seconds
	out, err := shell(now + "; " + command + " 2>/dev/null | { read -r line; " + now + "; cat >/dev/null; echo $line; }")
	w.must(err)
	var began, ended float64
	if _, err := fmt.Sscanf(out, "%f\n%f\nfirst\n", &began, &ended); err != nil {
		w.b.Fatalf("%s: %v\n%s", command, err, out)
	}
	return time.Duration((ended - began) * float64(time.Second))
}

func (w twins) measureRun(int) {
	w.set(1, 1)
	w.up()
	text, err := os.ReadFile(filepath.Join(w.Dir, "shop/compose.yaml"))
	w.must(err)
	jobs := "jobs:\n" // Docker Compose 2.26 rejects this key, so only the stack has it
	for n := range waitingJobs {
		jobs += fmt.Sprintf("  j%d: {image: probe, triggers: {schedule: ['0 3 1 1 *']}}\n", n)
	}
	w.must(w.Write("shop/compose.yaml", string(text)+jobs))
	w.apply()
	w.must(w.Write("shop/compose.yaml", string(text)))

	inDocker := func(script string) (string, error) {
		return w.docker.Run(w.b.Context(), "sh", "-c", "cd "+filepath.Join(w.Dir, "shop")+"; "+script)
	}
	inStack := func(script string) (string, error) {
		cmd := exec.CommandContext(w.b.Context(), "sh", "-c", script)
		cmd.Dir = w.Dir
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	run := filepath.Join(w.built, "terraform-provider-homelabops") + " run -T --yes --entrypoint echo " + w.stack
	for _, service := range []string{"cache", "db"} {
		for pair := range dockerPairs {
			var here, there time.Duration
			inTurn(pair, func() { here = w.firstOutput(run+" "+service+" first", inStack) },
				func() {
					there = w.firstOutput("docker compose run --rm -T --entrypoint echo "+service+" first", inDocker)
				})
			compareWithDocker("`run`, until the first output: "+map[string]string{"cache": "a small image", "db": "PostgreSQL"}[service], 2, here, there)
		}
	}

	own := processMemory(jobCommand, "Private_Clean", "Private_Dirty")
	if len(own) != waitingJobs {
		w.b.Fatalf("%d jobs wait", len(own))
	}
	record("memory of a waiting job", " MB", 0, median(own)).section = atRest
	record("memory of a waiting job that the kernel can't reclaim", " MB", 0, median(processMemory(jobCommand, "Anonymous"))).section = atRest
}

// BenchmarkRun measures one-off commands, here and in a real Docker, and the memory of jobs between their runs.
func BenchmarkRun(b *testing.B) {
	withTwins(b, `{ min_healthy_time = "0s" }`, nil, twins.measureRun, threeServices)
}
