package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/image"
)

// EnvTestsAtOnce is the environment variable with the number of tests that a process may always run at the same time. Further tests start
// only while the CPU is idle. If it is not set, only the flag -parallel limits the tests.
//
// Some tests only wait for a health gate, and others need a whole core. So any fixed limit either wastes time or makes tests miss deadlines.
const EnvTestsAtOnce = "HOMELABOPS_TESTS_AT_ONCE"

// idleWindow is how long the CPU is watched before another test starts.
const idleWindow = 2 * time.Second

var turns = pace{running: map[string]bool{}, idle: cpuIsIdle}

// awaitTurn waits until the test may start. See EnvTestsAtOnce.
func awaitTurn(t testing.TB) {
	t.Helper()
	setting := os.Getenv(EnvTestsAtOnce)
	if setting == "" {
		return
	}
	always, err := strconv.Atoi(setting)
	if err != nil || always < 1 {
		t.Fatalf("%s is %q, want a number of at least 1", EnvTestsAtOnce, setting)
	}
	began := time.Now()
	end, err := turns.begin(t.Name(), always)
	if err != nil {
		t.Fatalf("wait for an idle CPU: %v", err)
	}
	t.Cleanup(end)
	if waited := time.Since(began); waited > time.Second {
		t.Logf("waited %.0f s for other tests", waited.Seconds())
	}
}

// pace decides when the tests of this process start.
type pace struct {
	mutex   sync.Mutex
	running map[string]bool      // by name
	idle    func() (bool, error) // takes some time
}

// begin waits until fewer than `always` tests run, or the CPU is idle. A running test and its subtests share one turn, so that they never
// wait for each other.
func (p *pace) begin(test string, always int) (end func(), err error) {
	for idle := false; ; {
		if end := p.tryBegin(test, always, idle); end != nil {
			return end, nil
		}
		if idle, err = p.idle(); err != nil {
			return nil, err
		}
	}
}

func (p *pace) tryBegin(test string, always int, idle bool) (end func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for name := range p.running {
		if strings.HasPrefix(test+"/", name+"/") {
			return func() {}
		}
	}
	if len(p.running) >= always && !idle {
		return nil
	}
	p.running[test] = true
	return func() {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		delete(p.running, test)
	}
}

// cpuIsIdle reports whether half a core is unused. Only one test on this machine watches at a time, so that it sees the load of the previous one.
func cpuIsIdle() (bool, error) {
	cache := filepath.Dir(image.Builder{}.Directory(image.Incus7())) // also visible inside tools/incus7
	held, err := tryLock(filepath.Join(cache, "cpu.lock"), exclusive)
	if errors.Is(err, errHeld) {
		time.Sleep(idleWindow / 8)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer held.unlock()
	before, err := idleTime()
	if err != nil {
		return false, err
	}
	began := time.Now()
	time.Sleep(idleWindow)
	after, err := idleTime()
	return after-before >= time.Since(began)/2, err
}

// idleTime returns how long all cores together have been idle, or have run processes of low priority.
func idleTime() (time.Duration, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	var user, nice, system, idle time.Duration // in hundredths of a second
	if _, err := fmt.Sscanf(string(stat), "cpu %d %d %d %d", &user, &nice, &system, &idle); err != nil {
		return 0, fmt.Errorf("read /proc/stat: %w", err)
	}
	return (nice + idle) * 10 * time.Millisecond, nil
}
