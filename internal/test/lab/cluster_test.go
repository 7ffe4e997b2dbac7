//go:build lab

package lab

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func pids(c *Cluster) []int {
	var pids []int
	for _, member := range c.Members() {
		pids = append(pids, member.Server.Pid())
	}
	return pids
}

func TestLabClusterUpAndDown(t *testing.T) {
	t.Parallel()
	c := PrivateCluster(t)
	steady := "steady-" + c.state.tag()
	c.Launch(t, "default", steady, "web/1.0.0", "m2")
	again, err := ClusterUp(t.Context(), c.Dir(), testLog{t})
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(pids(c), pids(again)) || slices.Contains(pids(c), 0) {
		t.Errorf("a second start replaced the daemons %v by %v", pids(c), pids(again))
	}

	// Simulate what a killed test leaves: an added member, a project and a crashed member. ClusterUp must clean this up.
	if _, err := c.Join(t.Context(), "m4"); err != nil {
		t.Fatal(err)
	}
	if err := c.lab.makeProject(t.Context(), projectPrefix+"killed"); err != nil {
		t.Fatal(err)
	}
	c.Launch(t, projectPrefix+"killed", "orphan", "web/1.0.0", "m4")
	if err := c.Crash("m2"); err != nil {
		t.Fatal(err)
	}
	if again, err = ClusterUp(t.Context(), c.Dir(), testLog{t}); err != nil {
		t.Fatal(err)
	}
	if len(again.Members()) != len(FoundingMembers) || again.checkMembers() != nil {
		t.Errorf("after the start, the cluster has %d members, health: %v", len(again.Members()), again.checkMembers())
	}
	if list := clusterRun(t, again, "project", "list", "--format", "csv"); strings.Contains(list, "killed") {
		t.Errorf("the project of a killed test still exists:\n%s", list)
	}
	if status, _ := get(t, "http://"+again.InstanceAddress(t, "default", steady)+":8080/"); status != http.StatusOK {
		t.Errorf("after the crash, the instance returns status %d", status)
	}

	if err := ClusterDown(t.Context(), c.Dir(), false); err != nil {
		t.Fatal(err)
	}
	assertNoTraceOfCluster(t, c)
}

func clusterRun(t *testing.T, c *Cluster, arguments ...string) string {
	t.Helper()
	output, err := c.Incus(t.Context(), arguments...)
	if err != nil {
		t.Fatal(err)
	}
	return output
}

// assertNoTraceOfCluster fails the test if any files, processes or mounts of the cluster still exist. It ignores the
// lock file, which remains after a failed start.
func assertNoTraceOfCluster(t *testing.T, c *Cluster) {
	t.Helper()
	if _, err := os.Stat(c.Dir()); err == nil {
		t.Errorf("%s still exists", c.Dir())
	}
	if names, err := c.state.interfaces(); err != nil || len(names) > 0 {
		t.Errorf("interfaces are left: %v, %v", names, err)
	}
	for _, process := range processes() {
		if !process.dead && process.mentions(c.Dir()) {
			t.Errorf("process %d is left: %q", process.pid, process.arguments)
		}
	}
	if loops := loopDevices(c.Dir()); len(loops) > 0 {
		t.Errorf("loop devices are left: %v", loops)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(mounts), c.Dir()) {
		t.Error("mounts are left")
	}
	if groups, _ := filepath.Glob("/sys/fs/cgroup/*/lxc.*" + c.state.tag() + "*"); len(groups) > 0 {
		t.Errorf("cgroups are left: %v", groups)
	}
}
