//go:build linux

package logs

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// server is a folder like that of Incus, on which the test runs the hooks as LXC does.
type server struct {
	t                     *testing.T
	pool, volume, console string
}

func newServer(t *testing.T) server {
	pool := filepath.Join(t.TempDir(), "a pool")
	s := server{t, pool, pool + "/custom/default_web.log", pool + "/console.log"}
	s.must(os.MkdirAll(s.volume, 0o711))
	return s
}

func (s server) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s server) hook(name string, generation int) {
	s.t.Helper()
	_, rest, _ := strings.Cut(hookLines(watchedSize, "default_web.log", generation, "it's $(1.0)"), "lxc.hook."+name+" = ")
	line, _, _ := strings.Cut(rest, "\n")
	command := exec.CommandContext(s.t.Context(), "/bin/sh", "-c", "exec "+line)
	command.Env = []string{"PATH=/app", "LXC_ROOTFS_PATH=dir:" + s.pool + "/containers/web/rootfs", "LXC_CONSOLE_LOGPATH=" + s.console}
	s.must(command.Run())
}

func (s server) runs() (all []launcher.Run) {
	entries, err := os.ReadDir(s.volume)
	s.must(err)
	for _, entry := range entries {
		run, ok := launcher.ParseRun(entry.Name())
		if !ok {
			s.t.Errorf("the volume has the file %s", entry.Name())
		}
		all = append(all, run)
	}
	return all
}

func TestTheEndOfARunSurvivesWhatLXCDoesAfterTheStop(t *testing.T) {
	s := newServer(t)
	s.hook("pre-start", 3)
	open, err := os.OpenFile(s.console, os.O_WRONLY|os.O_APPEND, 0)
	s.must(err)
	_, err = open.WriteString(strings.Repeat("x", 2<<20) + "last words")
	s.must(err)
	s.hook("stop", 3)
	s.must(open.Truncate(0))
	s.must(open.Close())
	run := s.runs()[0]
	if run.Generation != 3 || run.Version != "it-s-1.0-" || time.Since(run.Start).Abs() > time.Hour {
		t.Errorf("the run is %+v", run)
	}
	for file, size := range map[string]int{filepath.Join(s.volume, run.File): 1 << 20, s.console: 128 << 10} {
		if text, _ := os.ReadFile(file); len(text) != size || !strings.HasSuffix(string(text), "last words") {
			t.Errorf("%s has %d bytes, want the last %d", file, len(text), size)
		}
	}
}

func TestACrashLoopDisplacesNeitherLongRunsNorAnotherGeneration(t *testing.T) {
	s := newServer(t)
	for day := range 15 {
		s.must(os.WriteFile(fmt.Sprintf("%s/%d%s", s.volume, 1700000000+day*86400, launcher.RunSuffix(0, "old")), nil, 0o600))
	}
	s.hook("pre-start", 1)
	for range 25 {
		s.hook("pre-start", 2)
	}
	count := map[int]int{}
	for _, run := range s.runs() {
		count[run.Generation]++
	}
	if count[0] != 10 || count[1] != 1 || count[2] != 21 {
		t.Errorf("the runs by generation are %v", count)
	}
}

func TestAnInstanceWithoutItsVolumeKeepsTheLogOfIncus(t *testing.T) {
	s := newServer(t)
	s.must(os.Remove(s.volume))
	s.must(os.Symlink(s.volume+"/gone", s.console))
	s.hook("pre-start", 0)
	s.must(os.WriteFile(s.console, []byte("output"), 0o600))
	s.hook("stop", 0)
	if text, _ := os.ReadFile(s.console); string(text) != "output" {
		t.Errorf("the console has %q", text)
	}
}

func TestWithoutRemovesOnlyTheLinesOfTheLog(t *testing.T) {
	if got := Without("a\n" + hookLines(watchedSize, "default_web.log", 0, "1") + "\nb"); got != "a\nb" {
		t.Errorf("got %q", got)
	}
}

func TestOnlyRestartsInARowCountAsCrashes(t *testing.T) {
	for _, c := range []struct {
		minutesAgo    []float64
		running, want bool
	}{
		{[]float64{0.4, 0.2}, true, false},
		{[]float64{0.6, 0.4, 0.2}, true, true},
		{[]float64{50, 30, 10}, true, true},
		{[]float64{5.6, 5.4, 5.2}, true, false}, // it has recovered
		{[]float64{5.6, 5.4, 5.2}, false, true},
		{[]float64{3000, 1500, 1}, true, false}, // reboots
	} {
		now := time.Now()
		var starts []time.Time
		for _, ago := range c.minutesAgo {
			starts = append(starts, now.Add(-time.Duration(ago*float64(time.Minute))))
		}
		if keepsCrashing(starts, c.running, now) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
