//go:build lab

package acceptance_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// compare returns how many rows a database of a moment lacks although they were acknowledged before it, and how many it has although they were sent
// after it.
func (w *writer) compare(rows string, moment time.Time) (missing, surplus int) {
	has := map[int]bool{}
	for row := range strings.FieldsSeq(rows) {
		n, _ := strconv.Atoi(row)
		has[n] = true
	}
	missing = len(slices.DeleteFunc(w.before(moment), func(n int) bool { return has[n] }))

	w.mu.Lock()
	defer w.mu.Unlock()
	for n := range has {
		if w.sent[n-1].After(moment) {
			surplus++
		}
	}
	return missing, surplus
}

func (s *site) hasRowsOf(moment time.Time, client *writer, rows string) {
	s.t.Helper()
	missing, surplus := client.compare(rows, moment)
	s.t.Logf("%s: %d rows, %d missing, %d too many", app.MomentText(moment), len(strings.Fields(rows)), missing, surplus)
	if missing+surplus > 0 {
		s.t.Errorf("the data is not that of %s", app.MomentText(moment))
	}
}

func TestTortureOfficialSiteReturnsToAnyMoment(t *testing.T) {
	repository := newStage(t).restServer()
	var client *writer

	t.Run("the first site", func(t *testing.T) {
		s := newBackedUpSite(t, repository, "@every 9000h")
		s.appliesWith()
		s.run.installCommand()
		client = startWriter(t, s.dsn())
		s.returnsToRandomMoments(client)
		s.getsATableBack()

		// The worst time is just before an upload.
		uploaded := func() time.Time { return s.backupsOf("pg-db")[0].Log.Until }
		before := uploaded()
		await(t, "the next upload", func() bool { return uploaded().After(before) })
		time.Sleep(time.Until(uploaded().Add(60 * time.Second)))
		s.do(s.PowerOff(t.Context(), "m1", "m2", "m3"))
		client.end()
	})
	if t.Failed() {
		return
	}

	s := newBackedUpSite(t, repository, "@every 9000h")
	says(t, s.appliesWith(`restore = "latest"`), "with its write-ahead log up to")
	rows := s.sql("select n from numbers order by n")
	newest, _ := strconv.Atoi(rows[strings.LastIndex(rows, "\n")+1:])
	restored := client.sent[newest-1]
	s.hasRowsOf(restored, client, rows)
	lost := client.last.Sub(restored)
	t.Logf("the loss of all nodes has cost %.1f s of writes", lost.Seconds())
	if lost > 2*time.Minute {
		t.Error("that is more than two minutes")
	}
	s.run.settled()
	t.Log("torture: runs=1")
}

// returnsToRandomMoments opens ten moments of a run with two backups, a switchover, and the loss of the primary's node.
func (s *site) returnsToRandomMoments(client *writer) {
	s.run.awaitPeriods("pg-db", 1)
	began := time.Now()
	for _, event := range []func(){
		func() { s.run.runs("homelabops switchover pg-db") },
		func() { s.run.runs("homelabops backup pg-db") },
		func() {
			node := s.primaryNode()
			s.do(s.PowerOff(s.t.Context(), node))
			s.secondsUntil("/", time.Now())
			time.Sleep(70 * time.Second) // for an upload by the new primary's agent
			s.endFault(node)
			await(s.t, "both standbys follow", s.hasBothStandbys)
		},
	} {
		time.Sleep(40 * time.Second)
		s.t.Log("an event at", app.MomentText(time.Now()))
		event()
	}

	period := s.run.awaitPeriods("pg-db", 1)[0]
	if count := len(s.backupsOf("pg-db")); period.From.After(began) || count != 2 {
		s.t.Errorf("it has %d backups and the period %v, want 2 and no gap since %s", count, period, began)
	}
	const count = 10
	random := rand.New(rand.NewPCG(uint64(sample.Seed()), 0))
	tenth := period.Until.Sub(began) / count
	for n := range time.Duration(count) {
		moment := began.Add(n*tenth + time.Duration(random.Int64N(int64(tenth)))).Truncate(time.Microsecond)
		s.hasRowsOf(moment, client, s.run.runs("homelabops open pg-db "+app.MomentText(moment)+" psql -XAtc 'select n from numbers' shop"))
	}
}

// getsATableBack follows the manual, while the site serves.
func (s *site) getsATableBack() {
	create, rows := orders()
	for _, statement := range create {
		s.sql(statement)
	}
	const digest = "select count(*), md5(string_agg(text, '' order by n, text)) from orders"
	want := s.sql(digest)

	result := s.underLoad("the dropped table", func() {
		moment := app.MomentText(time.Now().Truncate(time.Microsecond))
		s.sql("drop table orders")
		began := time.Now()
		commands := strings.NewReplacer("2027-01-05T14:28:00Z", moment, "--index 0", "--index "+s.primaryIndex())
		s.run.runs(commands.Replace(fromPage(s.t, "docs/guides/point-in-time.md", "Get back only one table", "shell")))
		s.timed("getting the table back", began)
	})
	if got := s.sql(digest); got != want || !strings.HasPrefix(got, rows+"|") || result.Failed > 0 {
		s.t.Errorf("the table has %s, want %s, and %d requests have failed", got, want, result.Failed)
	}
}

func TestOfficialMomentsOfAClusterOutliveAMajorUpgrade(t *testing.T) {
	s := newSite(t, "postgres/bookworm", "postgres/trixie")
	s.example = s.example[:strings.Index(s.example, `resource "homelabops_app" "web"`)]
	s.change("stable_names = true", "stable_names = true\nrollout = { allow_downtime = true }")
	s.run.installCommand()
	// add adds a table, and returns a moment before the next one.
	add := func(table string) string {
		s.run.runs("homelabops exec -T -u postgres --index " + s.primaryIndex() + " pg-db -- psql -Xc 'create table " + table + " ()' shop")
		return app.MomentText(time.Now().Truncate(time.Microsecond))
	}
	hasAt := func(moment, want string) {
		const tables = `select string_agg(relname, \$\$ \$\$ order by relid) from pg_stat_user_tables`
		if got := s.run.runs("homelabops open pg-db " + moment + ` psql -XAtc "` + tables + `" shop`); got != want {
			t.Errorf("at %s, it has the tables %q, want %q", moment, got, want)
		}
	}

	s.choose("1.0.0", "postgres/15.18")
	s.appliesWith()
	s.run.awaitPeriods("pg-db", 1)
	before := add("first")
	add("second")

	s.choose("1.0.0", sitePostgres)
	s.appliesWith()
	s.run.awaitPeriods("pg-db", 2)
	after := add("third")
	add("fourth")
	hasAt(before, "first")
	hasAt(after, "first second third")
	s.run.settled()
}

// primaryIndex returns the number of the primary, as `homelabops status` shows it.
func (s *site) primaryIndex() string {
	return partOf(s.t, s.run.runs("homelabops status pg-db"), `pg-db-(\d+)-g\d+ \S+ \S+ \S+ primary `)
}

// TestTortureOfficialCostOfTheLog measures the site with and without a backup, in turns. It checks only what doesn't depend on the machine's speed.
func TestTortureOfficialCostOfTheLog(t *testing.T) {
	const (
		turns  = 3
		window = 5 * time.Minute // the throughput varies within PostgreSQL's interval between two checkpoints
	)
	nas := newStage(t)
	s := newBackedUpSite(t, nas.restServer(), "@every 9000h")
	s.appliesWith()
	s.run.installCommand()
	primary := s.memberOn(s.primaryNode())
	pgbench := func(arguments string) string {
		out, err := s.Incus(t.Context(), "exec", primary, "--", "su", "-s", "/bin/sh", "postgres", "-c", "/usr/lib/postgresql/bin/pgbench "+arguments+" shop")
		s.do(err)
		return out
	}
	pgbench("--initialize --scale 10 --quiet")
	throughput := func() float64 {
		tps, _ := strconv.ParseFloat(partOf(t, pgbench(fmt.Sprint("--client 4 --time ", window.Seconds())), `tps = ([\d.]+)`), 64)
		return tps
	}
	// use returns the size of the repository, and the CPU time of all agents with the programs that they have started.
	use := func() (kib, seconds float64) {
		kib, _ = strconv.ParseFloat(strings.Fields(nas.shows("rest", "du -sk /data"))[0], 64)
		for _, node := range []string{"m1", "m2", "m3"} {
			stat := strings.Fields(s.Exec(t, s.project, theAgent+"-"+node, "sh", "-c", `cat /proc/$(pidof backup | tr ' ' '\n' | sort -n | head -n 1)/stat`))
			for _, field := range stat[13:17] { // utime, stime, cutime and cstime
				ticks, _ := strconv.ParseFloat(field, 64)
				seconds += ticks / 100
			}
		}
		return kib, seconds
	}
	perHour := func(what string, length time.Duration, do func()) (kib float64) {
		kibBefore, secondsBefore := use()
		do()
		kib, seconds := use()
		factor := float64(time.Hour) / float64(length)
		t.Logf("%s, for each hour: %.0f s of CPU time, and %.1f MiB in the repository", what, (seconds-secondsBefore)*factor, (kib-kibBefore)*factor/1024)
		return kib - kibBefore
	}

	use() // fails early if it can't measure
	withBackup := s.example
	s.change("backup        = { to = homelabops_backup.offsite.id, restore = var.restore }", "")
	var with, without float64
	for range turns {
		s.run.apply(s.example)
		tps := throughput()
		without += tps

		added := time.Now()
		s.run.apply(withBackup)
		time.Sleep(time.Minute) // until the agent's first turn
		await(t, "the log has a backup", func() bool {
			time.Sleep(10 * time.Second)
			return slices.ContainsFunc(s.run.periodsOf("pg-db"), func(p backup.Period) bool { return p.Until.After(added) })
		})
		perHour("under pgbench", window, func() {
			tpsWith := throughput()
			with += tpsWith
			t.Logf("%.0f transactions each second with a backup, and %.0f without", tpsWith, tps)
		})
	}
	t.Logf("the throughput with a backup is %.3f of that without", with/without)

	s.sql("vacuum analyze")     // leaves autovacuum nothing to commit
	time.Sleep(2 * time.Minute) // until that is uploaded

	const idle = 6 * time.Minute // includes a checkpoint
	if grown := perHour("idle", idle, func() { time.Sleep(idle) }); grown != 0 {
		t.Errorf("an idle database has uploaded %.0f KiB", grown)
	}
	t.Log("torture: runs=1")
}
