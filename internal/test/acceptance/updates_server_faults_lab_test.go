//go:build lab

package acceptance_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/faultproxy"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// faultTest has Apps on a cluster that are updated during a fault. The provider connects through a proxy, which can also cause faults.
type faultTest struct {
	*scene
	proxy    *faultproxy.Proxy
	through  string          // the node that the provider connects to
	apps     string          // configuration of the Apps: a format string that takes the version
	replicas map[string]int  // by App
	version  string          // changes with each update
	damage   func() []string // lists the problems that remain after the fault has ended and the test has applied again
	kept     []string        // restore points with the data of a failed version, as the applies have named them
	hit      atomic.Int64    // requests that a fault of the proxy affected
	failed   int             // number of faults that the provider handled incorrectly
}

type serverFault struct {
	name string
	// begin starts the fault and returns a function that ends it.
	begin func(o *faultTest) (end func())
	early bool // the fault starts before the update, not during it
	proxy bool // the proxy causes the fault
}

func ofProxy(name string, early bool, fault func(hit *atomic.Int64) faultproxy.Fault) serverFault {
	return serverFault{name, func(o *faultTest) func() {
		o.proxy.Set(fault(&o.hit))
		return func() { o.proxy.Set(nil) }
	}, early, true}
}

var (
	websockets = ofProxy("each websocket dropped after 20 ms", true, func(hit *atomic.Int64) faultproxy.Fault {
		return faultproxy.DropWebsockets(20*time.Millisecond, hit)
	})
	bursts = ofProxy("HTTP 500 and 503 for one second in four", false, func(hit *atomic.Int64) faultproxy.Fault {
		return faultproxy.Bursts(4*time.Second, time.Second, hit, 500, 503)
	})
	clock = ofProxy("server clock two minutes ahead", true, func(hit *atomic.Int64) faultproxy.Fault {
		return faultproxy.ClockOff(2*time.Minute, hit)
	})
	slow = ofProxy("each request delayed by 2 s", true, func(hit *atomic.Int64) faultproxy.Fault { return faultproxy.Slow(2*time.Second, hit) })

	leaderKilled = serverFault{name: "leader killed", begin: func(o *faultTest) func() {
		leader, others := o.roles()
		o.do(o.Kill(leader))
		o.t.Logf("killed the leader %s; the provider connects to %s; other nodes: %v", leader, o.through, others)
		return func() { o.do(o.Start(o.t.Context(), leader)) }
	}}
)

// webAndKeeper configures two Apps: web is updated blue-green; keeper has a volume and is recreated.
const webAndKeeper = `
resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = "web/%[1]s"
  replicas = 2
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "1s", drain_timeout = "1s" }
}
resource "homelabops_app" "keeper" {
  name     = "keeper"
  type     = "generic-stateless"
  image    = "web/%[1]s"
  replicas = 1
  health   = { http = { port = 8080 }, interval = "500ms" }
  rollout  = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "1s", drain_timeout = "1s", allow_downtime = true }
  volumes  = { data = { path = "/data", retain = false, local = true, local_reason = "a test" } }
}
`

func newFaultTest(t *testing.T, s *scene, through string) *faultTest {
	t.Helper()
	o := deployForFaults(t, s, through, webAndKeeper, map[string]int{"web": 2, "keeper": 1})
	o.in("keeper", "echo precious > /data/file && sync")
	o.damage = o.damageOfWebAndKeeper
	return o
}

func deployForFaults(t *testing.T, s *scene, through, apps string, replicas map[string]int) *faultTest {
	t.Helper()
	o := &faultTest{scene: s, proxy: faultproxy.Start(t, s.Socket(through)), through: through, apps: apps, replicas: replicas, version: "1.0.0"}
	o.writeConfig()
	o.apply()
	return o
}

func (o *faultTest) writeConfig() {
	o.t.Helper()
	o.do(o.w.Write("main.tf", fmt.Sprintf(`%sprovider "homelabops" {
  address    = "unix://%s"
  project    = %q
  lock_timeout = "2m"
}
`, required, o.proxy.Socket(), o.project)+fmt.Sprintf(o.apps, o.version)))
}

func (o *faultTest) updateDuringEach(faults ...serverFault) {
	o.t.Helper()
	for _, f := range faults {
		o.updateDuring(f)
	}
	o.t.Logf("torture: faults=%d failed=%d", len(faults), o.failed)
}

// updateDuring updates all Apps during a fault, ends the fault and applies again.
func (o *faultTest) updateDuring(f serverFault) {
	o.t.Helper()
	begun := time.Now()
	o.version = map[string]string{"1.0.0": "1.1.0", "1.1.0": "1.0.0"}[o.version]
	o.writeConfig()
	o.hit.Store(0)
	before := o.tagged()
	end := func() {}
	if f.early {
		end = f.begin(o)
	}
	ended := make(chan terraform.Output, 1)
	go func() {
		out, err := o.w.Apply(context.Background())
		if err != nil {
			out.Code, out.Text = -1, out.Text+err.Error()
		}
		ended <- out
	}()
	if !f.early {
		o.candidate(before)
		end = f.begin(o)
	}
	out := <-ended
	end()
	if found := keptPoint.FindStringSubmatch(out.Text); found != nil {
		o.kept = append(o.kept, found[1])
	}
	wrong := o.wrong(out)
	if f.proxy && o.hit.Load() == 0 {
		wrong = append(wrong, "the fault affected no request")
	}
	next, err := o.w.Apply(o.t.Context())
	if err != nil || next.Code != 0 {
		wrong = append(wrong, fmt.Sprintf("the next apply failed (%v):\n%s", err, next.Text))
	}
	wrong = append(wrong, o.unconverged(before)...)
	if plan, err := o.w.Plan(o.t.Context()); err != nil || plan.Code != 0 {
		wrong = append(wrong, fmt.Sprintf("the plan after the next apply is not empty (%v):\n%s", err, plan.Text))
	}
	ok := "ok"
	if len(wrong) > 0 {
		o.failed++
		ok = "FAILED"
		o.t.Errorf("%s: the apply ended with code %d\n%s\n%s", f.name, out.Code, strings.Join(wrong, "\n"), out.Text)
	}
	o.t.Logf("%s: apply ended with code %d after %.0f s (%s), the next with code %d after %.0f s: %s (%.0f s)",
		f.name, out.Code, out.Took.Seconds(), summaries(out.Text), next.Code, next.Took.Seconds(), ok, time.Since(begun).Seconds())
}

var keptPoint = regexp.MustCompile(`kept\s+as\s+restore\s+point\s+(\S+-failed-[0-9-]+)`)

// summaries returns the titles of the errors in an output.
func summaries(text string) string {
	var all []string
	for line := range strings.Lines(text) {
		if _, summary, is := strings.Cut(line, "Error: "); is {
			all = append(all, strings.TrimSpace(summary))
		}
	}
	if len(all) == 0 {
		return "no error"
	}
	return strings.Join(all, ", ")
}

// tagged returns the instances of all Apps with replica, phase and version.
func (o *faultTest) tagged() map[string]tagged {
	o.t.Helper()
	var all []struct {
		Name, Status string
		Config       map[string]string
	}
	text, err := o.Incus(o.t.Context(), "list", "--format", "json", "--project", o.project)
	o.do(err)
	o.do(json.NewDecoder(bytes.NewReader([]byte(text))).Decode(&all))
	instances := map[string]tagged{}
	for _, i := range all {
		instances[i.Name] = tagged{i.Config[app.KeyApp] + "/" + i.Config[app.KeyReplica], i.Config[app.KeyPhase], i.Config[app.KeyVersion], i.Status}
	}
	return instances
}

// candidate waits until the first new instance of an update runs. It ignores instances without tags: after the loss of a node, Incus 6.0 may list
// an instance without storage, which can't be started or deleted.
func (o *faultTest) candidate(before map[string]tagged) {
	o.t.Helper()
	for start := time.Now(); time.Since(start) < time.Minute; time.Sleep(100 * time.Millisecond) {
		for name, i := range o.tagged() {
			if before[name] != i && i.replica != "/" && i.status == "Running" {
				return
			}
		}
	}
	o.t.Error("no candidate was started within a minute")
}

// wrong returns the defects of an interrupted apply: errors without advice, and differences between the state and the server.
func (o *faultTest) wrong(out terraform.Output) (all []string) {
	o.t.Helper()
	if out.Code != 0 && !advises(out.Text) {
		all = append(all, "no error has advice")
	}
	apps, err := o.w.Instances(context.Background())
	o.do(err)
	there := o.tagged()
	for name, replicas := range apps {
		for key, m := range replicas {
			if m.Instance == "" {
				continue
			}
			i, known := there[m.Instance]
			if !known || i.version != m.Version || i.replica != name+"/"+key {
				all = append(all, fmt.Sprintf("state has %s as %s %s, the server has %+v (exists: %t)", m.Instance, name+"/"+key, m.Version, i, known))
			}
		}
	}
	for name, want := range o.replicas {
		if len(apps[name]) != want {
			all = append(all, fmt.Sprintf("state has %v for %s", apps[name], name))
		}
	}
	return all
}

// advises reports whether an error contains advice.
func advises(text string) bool {
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, "│", " ")), " ")
	for _, advice := range []string{"apply again", "Apply again", "The next plan shows", "ry again", "un this again", "un it again", "Run `terraform plan` again", "Check address", "The next apply continues", "Wait for that run to end"} {
		if strings.Contains(text, advice) {
			return true
		}
	}
	return false
}

// unconverged returns how the instances, volumes and data differ from what the test expects. End the fault and apply again before calling it.
func (o *faultTest) unconverged(before map[string]tagged) (all []string) {
	o.t.Helper()
	there := o.tagged()
	replicas := map[string]int{}
	for name, i := range there {
		old := before[name] == i // compare the tags too: a replacement may reuse the name
		if replicas[i.replica]++; old || i.phase != "active" || i.status != "Running" {
			all = append(all, fmt.Sprintf("%s is %+v", name, i))
		}
	}
	want := 0
	for _, n := range o.replicas {
		want += n
	}
	if len(there) != want || len(replicas) != want {
		all = append(all, fmt.Sprintf("the instances are %v, want these numbers of replicas: %v", there, o.replicas))
	}
	return append(all, o.damage()...)
}

func (o *faultTest) damageOfWebAndKeeper() (all []string) {
	o.t.Helper()
	for name, i := range o.tagged() {
		if i.version != o.version {
			all = append(all, fmt.Sprintf("%s is %+v", name, i))
		}
	}
	if data := o.in("keeper", "cat /data/file"); data != "precious" {
		all = append(all, fmt.Sprintf("the data of keeper is %q", data))
	}
	volumes, err := o.Incus(o.t.Context(), "storage", "volume", "list", o.Pool(), "type=custom", "--format", "csv", "--columns", "n", "--project", o.project)
	o.do(err)
	// The updates alternate, so the restore point of the version that runs again stays too.
	generation, err := o.Incus(o.t.Context(), "config", "get", "keeper", app.KeyGeneration, "--project", o.project)
	o.do(err)
	last, err := strconv.Atoi(strings.TrimSpace(generation))
	o.do(err)
	want := []string{"keeper-0-data"}
	for _, point := range o.kept[max(0, len(o.kept)-3):] { // the latest three stay
		want = append(want, "keeper-0-data/"+point)
	}
	for g := max(0, last-2); g < last; g++ {
		want = append(want, fmt.Sprintf("keeper-0-data/keeper-g%d-1.%d.0", g, g%2))
	}
	if !slices.Equal(strings.Fields(volumes), want) {
		all = append(all, fmt.Sprintf("the volumes are %q, want %q", volumes, want))
	}
	return all
}

// in runs a shell command in the first replica of an App.
func (o *faultTest) in(appName, command string) string {
	o.t.Helper()
	for name, i := range o.tagged() {
		if i.replica == appName+"/0" && i.status == "Running" {
			return strings.TrimSpace(o.Exec(o.t, o.project, name, "sh", "-c", command))
		}
	}
	o.t.Errorf("%s does not run: %v", appName, o.tagged())
	return ""
}

func TestLabClusterToleratesDroppedWebsocketsAndErrors(t *testing.T) {
	t.Parallel()
	o := newFaultTest(t, newScene(t, "web/1.0.0", "web/1.1.0"), "m1")
	o.updateDuring(websockets)
	o.updateDuring(bursts)
}

// TestTortureServerFaults runs an update during each fault of a server.
func TestTortureServerFaults(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t, "web/1.0.0", "web/1.1.0")
	leader, err := s.Leader(t.Context())
	s.do(err)
	through := "m1"
	if leader == through {
		through = "m2"
	}
	o := newFaultTest(t, s, through)
	faults := []serverFault{
		leaderKilled,
		{"node frozen", func(o *faultTest) func() {
			_, others := o.roles()
			o.do(o.Freeze(others[0]))
			return func() { o.do(o.Start(t.Context(), others[0])) }
		}, false, false},
		{"quorum lost for 20 s", func(o *faultTest) func() {
			leader, others := o.roles()
			lost := []string{leader, others[0]}
			for _, node := range lost {
				o.do(o.Freeze(node))
			}
			time.Sleep(20 * time.Second)
			for _, node := range lost {
				o.do(o.Thaw(node))
			}
			return func() {
				for _, node := range lost {
					o.do(o.Start(t.Context(), node))
				}
			}
		}, false, false},
		websockets, bursts, clock, slow,
	}
	o.updateDuringEach(sample.Of(t, 3, faults)...)
}

// roles returns the leader of the cluster, and the nodes that are neither the leader nor connected to the provider. If the provider is connected to
// the leader, roles connects the provider to another node first.
func (o *faultTest) roles() (leader string, others []string) {
	o.t.Helper()
	leader, err := o.Leader(o.t.Context())
	o.do(err)
	for _, node := range lab.FoundingMembers {
		if node == leader {
			continue
		}
		if o.through == leader {
			o.through = node
			o.proxy.SetTarget(o.Socket(node))
		}
		if node != o.through {
			others = append(others, node)
		}
	}
	return leader, others
}
