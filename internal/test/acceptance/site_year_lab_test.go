//go:build lab

package acceptance_test

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const siteGuide = "docs/guides/operate-site.md"

// operator runs the commands of siteGuide for a cluster with a monitor.
type operator struct {
	*scene
	cli        *cli
	box        *inbox
	monitor    string // the resource
	transcript strings.Builder
}

func newOperator(s *scene, run *cli) *operator {
	o := &operator{scene: s, cli: run, box: &inbox{}}
	receiver := httptest.NewServer(o.box)
	s.t.Cleanup(receiver.Close)
	url := "http://" + s.Offer(s.t, receiver.Listener.Addr().String()) + "/key"
	o.monitor = strings.Replace(fromPage(s.t, siteGuide, "Get a report when redundancy is lost", "hcl"), "https://hc-ping.com/your-key", url, 1)

	run.installCommand()
	return o
}

// types runs a command line that must succeed, against the first node that runs.
func (o *operator) types(line string) string {
	o.t.Helper()
	out, err := o.tries(line)
	if err != nil {
		o.t.Fatalf("%s: %v", line, err)
	}
	return out
}

func (o *operator) tries(line string) (string, error) {
	server := o.Members()[max(slices.IndexFunc(o.Members(), func(m lab.Member) bool { return m.Condition() == lab.Healthy }), 0)].Server
	command := exec.CommandContext(o.t.Context(), "bash", "-c", `terraform() { echo yes | "$TERRAFORM" "$@"; }; `+line)
	command.Dir = o.w.Dir
	command.Env = append(o.w.Command(o.t.Context()).Env, "TF_CLI_ARGS=-no-color", "INCUS_DIR="+server.Dir, "INCUS_CONF="+server.CLI,
		"HOMELABOPS_ADDRESS=unix://"+server.Socket())

	began := time.Now()
	out, err := command.CombinedOutput()
	o.t.Logf("$ %s (%.0f s)\n%s", line, time.Since(began).Seconds(), essentials(string(out)))
	if strings.HasPrefix(line, "homelabops status") {
		o.transcript.WriteString("$ " + line + "\n" + string(out) + "\n")
	}
	return string(out), err
}

// routine matches the lines of Terraform's output that a test's log can do without.
var routine = regexp.MustCompile(`(?m)^(.*(Refreshing state|Still (creating|modifying)).*| +([+~-] )?("?\w+"? += [^"].*|[}\]],?|# \(.*)|)\n`)

func essentials(output string) string {
	return routine.ReplaceAllString(ofALocalBuild.ReplaceAllString(output, ""), "")
}

// follows runs the commands below a heading of the guide for a node, and returns their output. skip is the number of blocks to leave out.
func (o *operator) follows(heading string, skip int, node string) (output string) {
	o.t.Helper()
	page := siteGuide
	if heading == "Maintain a node" {
		page = "docs/guides/clusters.md"
	}
	guide, err := os.ReadFile("../../../" + page)
	o.do(err)
	_, section, _ := strings.Cut(string(guide), "# "+heading+"\n")
	block := regexp.MustCompile("(?s)```shell\n(.*?)```").FindAllStringSubmatch(section, -1)[skip][1]

	for line := range strings.Lines(strings.ReplaceAll(block, "m3", node)) {
		if strings.HasPrefix(line, "ssh ") {
			o.do(o.Crash(node))
			o.waitUntilSilent(node)
			o.endFault(node)
			continue
		}
		output += o.types(strings.TrimSpace(line))
	}
	return output
}

// within is await with another limit.
func (o *operator) within(limit time.Duration, what string, isTrue func() bool) {
	o.t.Helper()
	for began := time.Now(); !isTrue(); time.Sleep(2 * time.Second) {
		if time.Since(began) > limit {
			o.t.Fatalf("not true after %s: %s\n%s\nreports: %q", limit, what, o.types("homelabops status"), o.reports())
		}
	}
}

func (o *operator) reports() []string {
	o.box.lock.Lock()
	defer o.box.lock.Unlock()
	return slices.Clone(o.box.lines)
}

// hears waits until the monitor has reported a problem since a moment.
func (o *operator) hears(since time.Time, text string) {
	o.t.Helper()
	o.within(8*time.Minute, "the monitor reports "+text, func() bool {
		o.box.lock.Lock()
		defer o.box.lock.Unlock()
		for n, line := range o.box.lines {
			if strings.HasPrefix(line, "PROBLEM") && strings.Contains(line, text) && o.box.arrived[n].After(since) {
				o.t.Logf("after %.0f s: %s", o.box.arrived[n].Sub(since).Seconds(), line)
				return true
			}
		}
		return false
	})
}

// isWell waits until status shows no problem and the monitor has none open. It returns the reports since the last call.
func (o *operator) isWell() (reports []string) {
	o.t.Helper()
	unwell := regexp.MustCompile(`PROBLEM|starting|catching up|unknown|stopped|offline`)
	o.within(8*time.Minute, "no problem is left", func() bool {
		time.Sleep(8 * time.Second) // each look costs the server some time
		ofMonitor, err := o.Incus(o.t.Context(), "exec", "monitor-site", "--", "status")
		return err == nil && !unwell.MatchString(ofMonitor)
	})
	if status := o.types("homelabops status"); unwell.MatchString(status) {
		o.t.Errorf("the monitor has no problem, but status has:\n%s", status)
	}

	o.box.lock.Lock()
	defer o.box.lock.Unlock()
	reports = o.box.lines
	o.box.lines, o.box.arrived = nil, nil
	o.t.Logf("reports:\n%s", strings.Join(reports, "\n"))
	return reports
}

func (o *operator) nodeOf(instance string) string {
	return o.list("list", "^"+instance+"$", "--columns", "L")
}

func (o *operator) instanceOn(app, node string) string {
	return o.list("list", "^"+app+"-[0-9]", "location="+node, "--columns", "n")
}

func (o *operator) runsOn(app string, nodes ...string) {
	o.t.Helper()
	if have := slices.Sorted(strings.FieldsSeq(o.list("list", "^"+app+"-[0-9]", "--columns", "L"))); !slices.Equal(have, nodes) {
		o.t.Errorf("%s runs on %v, want %v", app, have, nodes)
	}
}

func (o *operator) nodes() (names []string) {
	for _, m := range o.Members() {
		names = append(names, m.Name)
	}
	return slices.Sorted(slices.Values(names))
}

// otherNode returns the last node that is none of the given ones.
func (o *operator) otherNode(not ...string) string {
	left := slices.DeleteFunc(o.nodes(), func(node string) bool { return slices.Contains(not, node) })
	return left[len(left)-1]
}

// cutsPower turns off all nodes at once, and then on again. meanwhile runs while only one node is back.
func (o *operator) cutsPower(meanwhile func()) {
	nodes := o.nodes()
	o.do(o.PowerOff(o.t.Context(), nodes...))
	o.do(o.PowerOn(o.t.Context(), nodes[0]))
	meanwhile()
	for _, node := range nodes[1:] {
		o.do(o.PowerOn(o.t.Context(), node))
	}
	for _, node := range nodes {
		o.endFault(node)
	}
}

// operatedSite is the site with its operator.
type operatedSite struct {
	*site
	operator *operator
}

func newOperatedSite(t *testing.T, images ...string) operatedSite {
	t.Helper()
	s := newSite(t, append(images, "postgres/trixie", "haproxy/trixie")...)
	o := newOperator(s.scene, s.run)
	s.example += o.monitor
	s.choose("1.0.0", sitePostgres)
	hasNoWarning(t, s.run.applies(s.example))

	o.isWell()
	says(t, o.follows("Check the site", 0, ""), "primary", "sync standby", "leader", "follower")
	return operatedSite{s, o}
}

// TestOfficialSiteRegainsItsRedundancy has the faults after which a site still serves, but would not survive the next one.
func TestOfficialSiteRegainsItsRedundancy(t *testing.T) {
	s := newOperatedSite(t)
	s.losesTheLinkWithTheAddress()
	s.getsANodeBackTooLate()
	s.losesBothStandbys()
	s.run.settled()

	if *record && !t.Failed() {
		s.do(os.WriteFile("../docs/testdata/site.txt", []byte(s.operator.transcript.String()), 0o600))
	}
}

func (s operatedSite) losesTheLinkWithTheAddress() {
	holder := s.nodeWith(s.address)
	s.underLoad("the loss of the link on "+holder, func() {
		time.Sleep(3 * time.Second)
		stopped := time.Now()
		s.operator.types("incus stop --force hl-site-link-" + holder)
		await(s.t, "the address has left "+holder, func() bool { return s.nodeWith(s.address) != holder })
		moved := time.Since(stopped).Seconds()
		requests := s.secondsUntil("/health", stopped)
		s.t.Logf("the address has moved after %.1f s. Requests work after %.1f s, and writes after %.1f s", moved, requests, s.secondsUntil("/", stopped))

		s.operator.hears(stopped, "hl-site-link-"+holder+" is stopped")
		says(s.t, s.operator.types("homelabops status"), "primary", s.operator.instanceOn("pg-db", holder)+" does not replicate")
		if out := s.operator.types("terraform apply"); strings.Contains(out, "rebuilds the broken member") {
			s.t.Error("the apply has rebuilt a member that was only cut off")
		}
	})
	s.operator.isWell()

	s.t.Log("the address stays if no replica reaches a backend")
	holder = s.nodeWith(s.address)
	web := s.list("list", "^web-", "--columns", "n")
	s.operator.types("incus pause " + strings.ReplaceAll(web, " ", " && incus pause "))
	for range 20 {
		if time.Sleep(time.Second); s.nodeWith(s.address) != holder {
			s.t.Fatalf("the address has left %s", holder)
		}
	}
	s.operator.types("incus start " + web)
	s.operator.isWell()
}

// getsANodeBackTooLate turns off a node until the primary has dropped the WAL for its standby, and updates the web App meanwhile.
func (s operatedSite) getsANodeBackTooLate() {
	o := s.operator
	node := o.otherNode(s.primaryNode(), o.nodeOf("monitor-site"))
	standby, web := o.instanceOn("pg-db", node), o.instanceOn("web", node)
	s.do(s.PowerOff(s.t.Context(), node))
	s.waitUntilOffline(node)
	s.secondsUntil("/", time.Now())

	s.choose("1.0.1", sitePostgres)
	says(s.t, o.types("terraform apply"), "Replica skipped", "incus cluster remove --force")
	o.within(7*time.Minute, "the slot of "+standby+" is gone", func() bool { return s.sql("select count(*) from pg_replication_slots") == "1" })
	for range 14 {
		s.sql("create table filler (); drop table filler; select pg_switch_wal(); checkpoint")
	}

	s.underLoad("the late return of "+node, func() {
		back := time.Now()
		s.endFault(node)
		o.hears(back, web+" has missed an update")
		o.hears(back, standby+" does not replicate")
		says(s.t, o.types("homelabops status"), "not replicating", standby+" does not replicate", web+" has missed an update",
			o.instanceOn("edge", node)+" has missed an update of web")
		out := o.follows("Rebuild a broken member", 0, node)
		says(s.t, out, "rebuilds the broken member "+standby, "Its volumes are kept")
		o.types(partOf(s.t, out, "`(incus storage volume delete [^`]*)`"))
	})
	o.isWell()
	says(s.t, s.sql("show max_slot_wal_keep_size"), "5GB")
	if volumes := s.list("storage", "volume", "list", s.Pool(), "pg-db", "type=custom", "--columns", "n"); strings.Count(volumes, "-data-") != 3 {
		s.t.Errorf("want three volumes with data, got %s", volumes)
	}
}

// losesBothStandbys damages the data of two members. Nothing tells where that data ends, so the apply must keep it.
func (s operatedSite) losesBothStandbys() {
	o := s.operator
	var broken []string
	for _, node := range slices.DeleteFunc(o.nodes(), func(node string) bool { return node == s.primaryNode() }) {
		broken = append(broken, o.instanceOn("pg-db", node))
	}
	const damage = `cd /var/lib/postgresql/data/pgdata; echo 'shared_buffers = nonsense' >>postgresql.auto.conf; kill -QUIT $(head -1 postmaster.pid)`
	for _, name := range broken {
		s.Exec(s.t, s.project, name, "sh", "-c", damage)
	}
	s.secondsUntil("/", time.Now())

	s.underLoad("the rebuild of both standbys", func() {
		says(s.t, o.types("terraform apply"), "rebuilds the broken member "+broken[0], "rebuilds the broken member "+broken[1], "Its volumes are kept")
	})
	o.isWell()
	if volumes := s.list("storage", "volume", "list", s.Pool(), "pg-db", "type=custom", "--columns", "n"); strings.Count(volumes, "-data-") != 5 {
		s.t.Errorf("want five volumes with data, got %s", volumes)
	}
}

// TestOfficialSiteThroughAYear follows the commands of the guide.
func TestOfficialSiteThroughAYear(t *testing.T) {
	s := newOperatedSite(t)
	for _, node := range s.operator.nodes() {
		s.maintains(node)
	}
	s.replacesADeadNode()
	s.outlivesAPowerCut()
	s.updatesEachPart()
}

var spreadApps = []string{"pg-dcs", "pg-db", "web", "edge"}

func (s operatedSite) maintains(node string) {
	o := s.operator
	s.underLoad("the maintenance of "+node, func() {
		began := time.Now()
		o.follows("Maintain a node", 0, node)
		o.follows("Maintain a node", 1, node)
		o.hears(began, "has lost its redundancy")
	})

	if reports := o.isWell(); len(reports) != 2 || !strings.HasPrefix(reports[1], "RESOLVED") {
		s.t.Errorf("want one report and its end, got %q", reports)
	}
	for _, name := range spreadApps {
		o.runsOn(name, o.nodes()...)
	}
}

func (s operatedSite) replacesADeadNode() {
	o := s.operator
	dead := o.otherNode(o.nodeOf("monitor-site"), "m1")
	s.underLoad("the replacement of "+dead, func() {
		died := time.Now()
		s.do(s.PowerOff(s.t.Context(), dead))
		o.hears(died, "node "+dead+" is offline")
		says(s.t, o.types("homelabops status"), "operate-site.md#replace-a-dead-node")

		removal, apply, _ := strings.Cut(fromPage(s.t, siteGuide, "Replace a dead node", "shell"), "\n")
		o.types(strings.Replace(removal, "m3", dead, 1))
		removed := time.Now()
		s.do(s.Scrap(s.t.Context(), dead))
		says(s.t, o.types("homelabops status"), "of pg-db has no instance", "of pg-dcs has no instance", "of web has no instance")
		o.hears(removed, "of pg-dcs has no instance")

		o.types(apply)
		says(s.t, o.types("homelabops status"), "pg-dcs can't tolerate the loss of node", "Add a node")
		o.hears(removed, "has lost its redundancy")

		joined, err := s.Join(s.t.Context(), "m4")
		s.do(err)
		joined.ShareRegistry(s.t)
		o.follows("Use the new node", 0, "")
	})

	o.isWell()
	for _, name := range spreadApps {
		o.runsOn(name, o.nodes()...)
	}
	s.run.settled()
}

func (s operatedSite) outlivesAPowerCut() {
	o := s.operator
	s.underLoad("a power cut", func() {
		time.Sleep(3 * time.Second)
		o.cutsPower(func() {
			time.Sleep(5 * time.Second)
			for _, line := range []string{"terraform apply", "homelabops status"} {
				out, _ := o.tries(line)
				says(s.t, out, "waits for a quorum")
			}
		})
		s.t.Logf("writes work %.0f s after Incus is back", s.secondsUntil("/", time.Now()))
	})
	o.isWell()
	o.follows("Recover from a power cut", 0, "")
}

func (s operatedSite) updatesEachPart() {
	o := s.operator
	update := func(part string, change func()) {
		change()
		s.run.write(s.example)
		s.underLoad("an update of "+part, func() { says(s.t, o.follows("Update each part", 0, ""), "0 added, 1 changed") })
	}
	// The lab has one build of most images, so they get a second name.
	renamed := func(image, version string) string {
		name := fmt.Sprintf("rebuilt-%s/%s", strings.Split(image, "/")[0], version)
		fingerprint := partOf(s.t, o.types("incus image info "+image), `Fingerprint: (\w+)`)
		o.types("incus image alias create " + name + " " + fingerprint)
		return name
	}
	replaced := func(old, image string) func() {
		return func() { s.example = strings.Replace(s.example, old, image, 1) }
	}

	update("the web App", func() { s.choose("1.0.1", sitePostgres) })
	update("the edge", func() {
		s.edge = renamed("haproxy/trixie", "3.0.11")
		s.choose("1.0.1", sitePostgres)
	})
	update("PostgreSQL", func() { s.choose("1.0.1", renamed("postgres/trixie", "17.99")) })
	update("etcd", replaced("quay.io/coreos/etcd:v3.7.5", "quay.io/coreos/etcd:v3.7.6"))
	update("the proxies", replaced(`"haproxy:3.0.11"`, `"haproxy:3.0.12"`))

	if reports := o.isWell(); len(reports) > 0 {
		s.t.Errorf("the updates have caused reports: %q", reports)
	}
	s.run.settled()
}
