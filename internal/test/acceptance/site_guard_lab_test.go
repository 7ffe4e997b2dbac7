//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

const strangerStack = `
resource "homelabops_stack" "stranger" {
  name     = "stranger"
  contents = ["services: { tool: { image: 'haproxy:3.0.11', entrypoint: [sleep, infinity], init: true } }"]
}
`

// TestOfficialSiteGuardsItsDatabase closes the site's control ports, weakens its protection by hand, and changes its passwords.
func TestOfficialSiteGuardsItsDatabase(t *testing.T) {
	s := newSite(t, "postgres/trixie", "haproxy/trixie")
	g := operatedSite{s, newOperator(s.scene, s.run)}
	s.choose("1.0.0", sitePostgres)
	hasNoWarning(t, s.run.applies(s.example))
	s.example += strangerStack + g.operator.monitor
	s.run.apply(s.example)
	s.run.settled()

	g.admitsOnlyWhoNeedsIt()
	g.closesThePortsOfADeployedCluster()
	g.reportsWhatEndangersTheData()
	g.changesAllPasswords()
	g.changesPasswordsWhileANodeIsOff()
	s.run.settled()
}

// answering returns the ports of an App's instances to which the client can connect, each as INSTANCE:PORT.
func (s *scene) answering(client, appName string, ports ...int) (open []string) {
	var script strings.Builder
	for row := range strings.FieldsSeq(strings.ReplaceAll(s.list("list", "^"+appName+"-[0-9]", "--columns", "n4"), " (eth0)", "")) {
		instance, address, _ := strings.Cut(row, ",")
		for _, port := range ports {
			const withBashOrNc = `if command -v bash >/dev/null; then timeout 2 bash -c ': </dev/tcp/%s/%d'; else nc -w 2 %[1]s %[2]d -e true; fi`
			connect := fmt.Sprintf(withBashOrNc, address, port)
			fmt.Fprintf(&script, "{ %s; } 2>/dev/null && echo %s:%d &\n", connect, instance, port)
		}
	}
	return slices.Sorted(strings.FieldsSeq(s.Exec(s.t, s.project, client, "sh", "-c", script.String()+"wait")))
}

func (s *scene) expectAnswers(want int, client, appName string, ports ...int) {
	s.t.Helper()
	open := s.answering(client, appName, ports...)
	s.t.Logf("from %s, the ports %v of %s that answer: %v", client, ports, appName, open)
	if len(open) != want {
		s.t.Errorf("want %d of them", want)
	}
}

func (s operatedSite) first(appName string) string {
	return strings.Fields(s.list("list", "^"+appName+"-", "status=running", "--columns", "n"))[0]
}

func (s operatedSite) admitsOnlyWhoNeedsIt() {
	for _, stranger := range []string{"stranger-tool", s.first("edge")} {
		s.expectAnswers(0, stranger, "pg-dcs", 2379, 2380)
		s.expectAnswers(0, stranger, "pg-db", 8008)
	}
	s.expectAnswers(3, s.first("edge"), "pg-db", 5432)
	if len(s.answering("stranger-tool", "pg-db", 5432)) == 0 {
		s.t.Error("a stack no longer reaches the database's own port")
	}
	s.expectAnswers(3, s.first("pg-proxy"), "pg-db", 8008)
	s.expectAnswers(0, s.first("pg-proxy"), "pg-dcs", 2379)
	s.expectAnswers(3, s.first("pg-db"), "pg-dcs", 2379, 2380)

	standby := s.operator.instanceOn("pg-db", s.operator.otherNode(s.primaryNode()))
	s.operator.types("incus restart " + standby + " " + s.first("pg-dcs"))
	await(s.t, "both standbys follow", s.hasBothStandbys)
	await(s.t, "the restarted members answer", func() bool {
		return len(s.answering(standby, "pg-dcs", 2379))+len(s.answering(standby, "pg-db", 8008)) == 6
	})
	s.expectAnswers(0, s.first("edge"), "pg-db", 8008)
	s.expectAnswers(0, s.first("edge"), "pg-dcs", 2379, 2380)
}

// closesThePortsOfADeployedCluster takes the filters away, which leaves the members as earlier releases have created them.
func (s operatedSite) closesThePortsOfADeployedCluster() {
	for member := range strings.FieldsSeq(s.list("list", "^pg-(db|dcs)-", "--columns", "n")) {
		s.operator.types(strings.ReplaceAll(`incus exec M -- /homelabops-ports ports && incus file delete M/homelabops-ports && `+
			`incus config set M user.homelab-ops.control-ports= raw.lxc="$(incus config get M raw.lxc | sed '/^# Control ports:/,$d')"`, "M", member))
	}
	s.expectAnswers(6, s.first("edge"), "pg-dcs", 2379, 2380)

	started := s.list("list", "^pg-", "--columns", "np")
	result := s.underLoad("closing the ports", func() { says(s.t, s.run.applies(s.example), "0 added, 2 changed") })
	if now := s.list("list", "^pg-", "--columns", "np"); result.Failed > 0 || now != started {
		s.t.Errorf("want no failed request and no restart, got %v and %s", result.Errors, now)
	}
	s.expectAnswers(0, s.first("edge"), "pg-dcs", 2379, 2380)
	s.expectAnswers(0, s.first("edge"), "pg-db", 8008)
}

func (s operatedSite) reportsWhatEndangersTheData() {
	o, primary := s.operator, s.operator.instanceOn("pg-db", s.primaryNode())
	status := func() string {
		out, _ := o.tries("homelabops status pg-db")
		return out
	}
	followAdvice := func(problem string) {
		o.within(2*time.Minute, "status reports "+problem, func() bool { return words(problem).MatchString(status()) })
		o.types(strings.Join(strings.Fields(partOf(s.t, status(), "`(incus\\s+exec[^`]*)`")), " "))
		o.within(2*time.Minute, "the problem is gone", func() bool { return !strings.Contains(status(), "PROBLEM") })
	}
	patronictl := "incus exec " + primary + " -- patronictl -c /etc/patroni "

	paused := time.Now()
	o.types(patronictl + "pause --wait")
	o.hears(paused, "Patroni is paused")
	followAdvice("Patroni is paused")
	o.types(patronictl + "edit-config --force -s synchronous_mode=false")
	followAdvice("synchronous_mode was turned off")

	s.sql("alter system set fsync = off")
	s.sql("select pg_reload_conf()")
	says(s.t, status(), "fsync is off")
	s.sql("alter system reset fsync")
	s.sql("select pg_reload_conf()")
}

// longestPause adds rows during a call, and returns the longest time without a successful write.
func (s *site) longestPause(do func()) (longest time.Duration) {
	ended := make(chan struct{})
	var writing sync.WaitGroup
	writing.Go(func() {
		for last, isOver := time.Now(), false; !isOver; time.Sleep(100 * time.Millisecond) {
			select {
			case <-ended:
				isOver = true
			default:
			}
			_, err := callWithin(2*time.Second, "http://"+s.address+"/", "")
			if longest = max(longest, time.Since(last)); err == nil {
				last = time.Now()
			}
		}
	})
	defer writing.Wait()
	defer close(ended)
	do()
	return
}

func (s operatedSite) changesAllPasswords() {
	variables, err := os.ReadFile(filepath.Join(s.w.Dir, "terraform.tfvars"))
	s.do(err)
	s.run.file("terraform.tfvars", strings.ReplaceAll(string(variables), "-6f1d", "-77aa")+"passwords_version = 2\n")

	members := s.list("list", "^pg-", "--columns", "np")
	pause := s.longestPause(func() { s.t.Log(essentials(s.run.applies(s.example))) })
	s.t.Logf("all four passwords are changed, with %.1f s without a write", pause.Seconds())
	if now := s.list("list", "^pg-", "--columns", "np"); now != members {
		s.t.Errorf("the database was restarted or replaced: %s", now)
	}

	login := `PGPASSWORD=$1 psql "$DATABASE_URL&user=$0" -XAtc 'select 1' 2>&1 || true`
	for user, password := range map[string]string{"postgres": "super", "shop": "owner"} {
		says(s.t, s.Exec(s.t, s.project, s.first("web"), "sh", "-c", login, user, password+"-6f1d"), "authentication failed")
	}
	s.secondsUntil("/", time.Now())
	says(s.t, s.operator.types("homelabops switchover pg-db"), "The primary is now") // needs the passwords for the API and for replication
	s.secondsUntil("/", time.Now())
}

func (s operatedSite) changesPasswordsWhileANodeIsOff() {
	o := s.operator
	node := o.otherNode("m1", o.nodeOf("monitor-site"))
	s.do(s.PowerOff(s.t.Context(), node))
	s.waitUntilOffline(node)
	s.secondsUntil("/", time.Now())

	variables, err := os.ReadFile(filepath.Join(s.w.Dir, "terraform.tfvars"))
	s.do(err)
	s.run.file("terraform.tfvars", strings.NewReplacer("-77aa", "-88bb", "version = 2", "version = 3").Replace(string(variables)))
	o.types("terraform apply")
	s.secondsUntil("/", time.Now())

	s.endFault(node)
	o.within(5*time.Minute, "an apply has updated the node's instances", func() bool {
		o.types("terraform apply")
		status, _ := o.tries("homelabops status")
		return !strings.Contains(status, "PROBLEM") && !strings.Contains(status, "starting")
	})
	s.secondsUntil("/", time.Now())
}
