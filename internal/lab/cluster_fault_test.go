//go:build lab

package lab

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"testing"
	"time"
)

// loss contains the durations that observeLoss measures after a member has failed.
type loss struct {
	offline time.Duration // time until the member's status is offline
	list    time.Duration // time to list instances right after the fault
	later   time.Duration // time to list instances once the member is offline
}

// follower returns a member that isn't the leader, so that its loss doesn't cause an election.
func follower(t *testing.T, c *Cluster) string {
	t.Helper()
	leader, err := c.Leader(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if leader == "m3" {
		return "m2"
	}
	return "m3"
}

// observeLoss measures the effects of a fault on the other members. The faulty member must have an instance named
// "lost".
func observeLoss(t *testing.T, c *Cluster, member string) loss {
	t.Helper()
	start := time.Now()
	list := make(chan time.Duration, 1)
	go func() {
		listInstances(t, c)
		list <- time.Since(start)
	}()
	var seen loss
	for status := ""; status != "Offline"; time.Sleep(100 * time.Millisecond) {
		if time.Since(start) > 30*time.Second {
			t.Fatalf("after 30 s %s is %s", member, status)
		}
		statuses, err := c.Statuses(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, one := range statuses {
			if one.Name == member {
				status = one.Status
			}
		}
		seen.offline = time.Since(start)
	}
	seen.list = <-list
	start = time.Now()
	for _, instance := range listInstances(t, c) {
		lost := instance.Name == "lost"
		if lost && (instance.Status != "Error" || instance.Location != member || instance.Config != nil) {
			t.Errorf("the instance on the lost member is listed as %+v", instance)
		}
		if !lost && instance.Status == "Error" {
			t.Errorf("an instance on another member is listed as %+v", instance)
		}
	}
	seen.later = time.Since(start)
	t.Logf("offline after %s; listing instances took %s right after the fault, and %s once offline",
		seen.offline.Round(100*time.Millisecond), seen.list.Round(10*time.Millisecond), seen.later.Round(10*time.Millisecond))
	return seen
}

type listed struct {
	Name, Status, Location string
	Config                 map[string]string
}

// listInstances lists all instances. This takes 30 s while a member is frozen.
func listInstances(t *testing.T, c *Cluster) []listed {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	var instances []listed
	output, err := c.Incus(ctx, "query", "/1.0/instances?recursion=2&all-projects=true")
	if err != nil {
		t.Error(err)
		return nil
	}
	if err := json.Unmarshal([]byte(output), &instances); err != nil {
		t.Error(err)
	}
	return instances
}

// assertReturn starts the member and waits until no instance has the status Error. That can take longer than the member needs to be online.
func assertReturn(t *testing.T, c *Cluster, member string) {
	t.Helper()
	start := time.Now()
	if err := c.Start(t.Context(), member); err != nil {
		t.Fatal(err)
	}
	t.Logf("online after %s", time.Since(start).Round(100*time.Millisecond))
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		lost := slices.DeleteFunc(listInstances(t, c), func(i listed) bool { return i.Status != "Error" && i.Config != nil })
		if len(lost) == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("after the member's return, instances are listed as %+v", lost)
		}
	}
}

func TestLabClusterKilledMemberIsOfflineAndItsInstancesServe(t *testing.T) {
	t.Parallel()
	c := AttachClusterAlone(t)
	project := c.Project(t)
	member := follower(t, c)
	c.Launch(t, project, "kept", "web/1.0.0", "m1")
	address := c.Launch(t, project, "lost", "web/1.0.0", member)
	if err := c.Kill(member); err != nil {
		t.Fatal(err)
	}
	if seen := observeLoss(t, c, member); seen.offline > 20*time.Second || max(seen.list, seen.later) > 10*time.Second {
		t.Errorf("loss of a killed member: %+v", seen)
	}
	if status, _ := get(t, "http://"+address+":8080/"); status != http.StatusOK {
		t.Errorf("the instance returns status %d while its member's daemon is killed", status)
	}
	assertReturn(t, c, member)
}

func TestLabClusterCutMemberIsOfflineAndListsAreSlow(t *testing.T) {
	t.Parallel()
	c := PrivateCluster(t)
	member := follower(t, c)
	c.Launch(t, "default", "kept", "web/1.0.0", "m1")
	address := c.Launch(t, "default", "lost", "web/1.0.0", member)
	if err := c.Cut(t.Context(), member); err != nil {
		t.Fatal(err)
	}
	if seen := observeLoss(t, c, member); seen.offline > 25*time.Second || seen.list > 25*time.Second {
		t.Errorf("loss of a disconnected member: %+v", seen)
	}
	if status, _ := get(t, "http://"+address+":8080/"); status != http.StatusOK {
		t.Errorf("the instance on the disconnected member returns status %d", status)
	}
	assertReturn(t, c, member)
}

func TestLabClusterFrozenMemberIsOfflineAndListsAreSlower(t *testing.T) {
	t.Parallel()
	c := PrivateCluster(t)
	member := follower(t, c)
	c.Launch(t, "default", "kept", "web/1.0.0", "m1")
	address := c.Launch(t, "default", "lost", "web/1.0.0", member)
	if err := c.Freeze(member); err != nil {
		t.Fatal(err)
	}
	if seen := observeLoss(t, c, member); seen.offline > 25*time.Second || seen.list > 40*time.Second {
		t.Errorf("loss of a frozen member: %+v", seen)
	}
	if status, _ := get(t, "http://"+address+":8080/"); status != http.StatusOK {
		t.Errorf("the instance on the frozen member returns status %d", status)
	}
	assertReturn(t, c, member)
}

func TestLabClusterCrashedMemberReturnsWithItsInstances(t *testing.T) {
	t.Parallel()
	c := AttachClusterAlone(t)
	project := c.Project(t)
	const member = "m3"
	address := c.Launch(t, project, "lost", "web/1.0.0", member)
	if err := c.Crash(member); err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Timeout: time.Second}
	if response, err := client.Get("http://" + address + ":8080/"); err == nil {
		response.Body.Close()
		t.Error("the instance on the crashed member still responds")
	}
	assertReturn(t, c, member)
	if status, _ := get(t, "http://"+c.InstanceAddress(t, project, "lost")+":8080/"); status != http.StatusOK {
		t.Errorf("after the member's return, the instance returns status %d", status)
	}
}

func TestLabClusterIsRepairedAfterATest(t *testing.T) {
	t.Parallel()
	var project string
	t.Run("test with faults", func(t *testing.T) {
		c := AttachClusterAlone(t)
		project = c.Project(t)
		if _, err := c.Join(t.Context(), "m4"); err != nil {
			t.Fatal(err)
		}
		for name, target := range map[string]string{"a": "m1", "b": "m2", "d": "m4"} {
			c.Launch(t, project, name, "web/1.0.0", target)
		}
		if err := c.Kill("m1"); err != nil { // c.Project and c.Image send their requests to m1
			t.Fatal(err)
		}
		if err := c.Freeze("m4"); err != nil {
			t.Fatal(err)
		}
		if err := c.Cut(t.Context(), "m2"); err != nil {
			t.Fatal(err)
		}
	})
	c := AttachCluster(t)
	if len(c.Members()) != len(FoundingMembers) {
		t.Errorf("the cluster has %d members", len(c.Members()))
	}
	if err := c.disagreement(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := c.Incus(t.Context(), "project", "show", project); err == nil {
		t.Error("the test's project still exists")
	}
}
