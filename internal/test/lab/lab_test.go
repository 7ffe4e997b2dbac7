//go:build lab

package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

// launch starts an instance, waits for its web server and returns its address.
func launch(t *testing.T, l *Lab, project, name, image string, options ...string) string {
	t.Helper()
	run(t, l, append([]string{"launch", l.Image(t, image), name, "--project", project, "--quiet"}, options...)...)
	return awaitAddress(t, l, project, name)
}

func run(t *testing.T, l *Lab, arguments ...string) string {
	t.Helper()
	output, err := l.Incus(t.Context(), arguments...)
	if err != nil {
		t.Fatal(err)
	}
	return output
}

func awaitAddress(t *testing.T, l *Lab, project, name string) string {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		var instances []struct {
			State struct {
				Network map[string]struct {
					Addresses []struct{ Address, Family string }
				}
			}
		}
		if err := json.Unmarshal([]byte(run(t, l, "list", "^"+name+"$", "--project", project, "--format", "json")), &instances); err != nil {
			t.Fatal(err)
		}
		if len(instances) != 1 {
			t.Fatalf("there are %d instances with the name %s", len(instances), name)
		}
		for _, address := range instances[0].State.Network["eth0"].Addresses {
			if address.Family == "inet" {
				return address.Address
			}
		}
	}
	t.Fatalf("%s has no address after a minute", name)
	return ""
}

// get sends a GET request and returns the response. It retries for 30 s if the connection fails.
func get(t *testing.T, url string) (status int, body string) {
	t.Helper()
	client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	var failure error
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		response, err := client.Get(url)
		if err != nil {
			failure = err
			continue
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, strings.TrimSpace(string(text))
	}
	t.Fatal(failure)
	return 0, ""
}

// TestLabUpAndDown uses a separate directory, so that other tests can run at the same time.
func TestLabUpAndDown(t *testing.T) {
	dir := fmt.Sprintf("/var/tmp/homelabops-test-%d", os.Getpid())
	t.Cleanup(func() {
		if err := Down(context.Background(), dir, true); err != nil && !os.IsNotExist(err) {
			t.Error(err)
		}
	})
	l, err := Up(t.Context(), dir, testLog{t})
	if err != nil {
		t.Fatal(err)
	}
	run(t, l, "project", "create", "left", "-c", "features.images=false", "-c", "features.profiles=false")
	launch(t, l, "left", "steady", "web/1.0.0")

	again, err := Up(t.Context(), dir, testLog{t})
	if err != nil {
		t.Fatal(err)
	}
	if again.Server().Pid() != l.Server().Pid() {
		t.Error("a second start replaced the daemon")
	}

	// Up deletes the projects and forwards of killed tests, but not other projects or the forward of the demo.
	run(t, l, "project", "create", projectPrefix+"killed", "-c", "features.images=false", "-c", "features.profiles=false")
	launch(t, l, projectPrefix+"killed", "orphan", "web/1.0.0")
	run(t, l, "network", "forward", "create", l.Network(), l.Record().Subnet.Forward(3).String())
	run(t, l, "network", "forward", "create", l.Network(), l.Record().Subnet.DemoForward().String())
	if _, err = Up(t.Context(), dir, testLog{t}); err != nil {
		t.Fatal(err)
	}
	if list := run(t, l, "project", "list", "--format", "csv"); strings.Contains(list, "killed") || !strings.Contains(list, "left") {
		t.Errorf("projects after the sweep:\n%s", list)
	}
	if list := run(t, l, "network", "forward", "list", l.Network(), "--format", "csv", "--columns", "l"); strings.TrimSpace(list) != l.Record().Subnet.DemoForward().String() {
		t.Errorf("forwards after the sweep: %q", list)
	}

	// Simulate a crash of the daemon. Its instances keep running.
	if err := l.Kill(); err != nil {
		t.Fatal(err)
	}
	if again, err = Up(t.Context(), dir, testLog{t}); err != nil {
		t.Fatal(err)
	}
	run(t, again, "exec", "steady", "--project", "left", "--", "true")

	if err := again.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := Down(t.Context(), dir, false); err != nil {
		t.Fatal(err)
	}
	assertNoTrace(t, dir, l.Record())
}

// assertNoTrace fails the test if any files, processes, mounts or routes of the lab still exist.
func assertNoTrace(t *testing.T, dir string, record Record) {
	t.Helper()
	for _, path := range []string{dir, state(dir).lock(), "/sys/class/net/" + record.Bridge} {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s still exists", path)
		}
	}
	if left := labProcesses(newServer(dir), loopDevices(dir)); len(left) > 0 {
		t.Errorf("processes are left: %v", left)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(mounts), dir) {
		t.Error("mounts are left")
	}
	taken, err := takenPrefixes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if overlaps(record.Subnet.whole(), taken) {
		t.Errorf("routes in %s are left: %v", record.Subnet.whole(), taken)
	}
}
