//go:build lab

package acceptance_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// shell returns a command that runs a line in the configuration's folder, with the command homelabops installed by installCommand.
func (c *cli) shell(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-eo", "pipefail", "-c", line)
	cmd.Dir, cmd.Env = c.w.Dir, c.w.Command(ctx).Env
	return cmd
}

// tries runs a line, and returns its standard output. The error has its standard error.
func (c *cli) tries(line string) (string, error) {
	ctx, stop := context.WithTimeout(c.t.Context(), 10*time.Minute)
	defer stop()
	var messages bytes.Buffer
	cmd := c.shell(ctx, line)
	cmd.Stderr = &messages
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", line, err, &messages)
	}
	return strings.TrimSpace(string(out)), err
}

func (c *cli) runs(line string) string {
	c.t.Helper()
	out, err := c.tries(line)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *cli) periodsOf(name string) []backup.Period {
	c.t.Helper()
	var history struct{ Periods []backup.Period }
	if err := json.Unmarshal([]byte(c.runs("homelabops history --json "+name)), &history); err != nil {
		c.t.Fatal(err)
	}
	return history.Periods
}

// awaitPeriods waits until an App has a number of periods.
func (c *cli) awaitPeriods(name string, count int) []backup.Period {
	c.t.Helper()
	var periods []backup.Period
	await(c.t, fmt.Sprintf("%s has %d periods", name, count), func() bool {
		periods = c.periodsOf(name)
		return len(periods) >= count
	})
	if len(periods) != count {
		c.t.Fatalf("%s has the periods %v, want %d", name, periods, count)
	}
	return periods
}

// ledgerServer is a single PostgreSQL server with a backup. Its table has a tablespace on a second volume, and its superuser has another name.
type ledgerServer struct {
	*stage
	run    *cli
	common string
}

const ledgerApp = `resource "homelabops_app" %[1]q {
  name        = %[1]q
  type        = "postgres"
  image       = "postgres:%s"
  replicas    = 1
  environment = { POSTGRES_USER = "clerk" }
  volumes     = { data = { path = "/var/lib/postgresql/data", size = "1GiB" }, more = { path = "/more", size = "100MiB" } }
  rollout     = { min_healthy_time = "1s" }
  secrets_wo         = { superuser = "super-6f1d" }
  secrets_wo_version = 1
  %s
}
`

func newLedgerServer(s *stage, common string) *ledgerServer {
	l := &ledgerServer{stage: s, run: s.cli(), common: s.provider() + common}
	l.run.installCommand()
	l.run.apply(l.config("17.6", backedUp()))
	l.sql("create table entries (n serial)")
	l.run.awaitPeriods("ledger", 1)
	return l
}

func (l *ledgerServer) config(version string, more ...string) string {
	return l.common + fmt.Sprintf(ledgerApp, "ledger", version, strings.Join(more, "\n"))
}

func (l *ledgerServer) sql(statement string) string {
	l.t.Helper()
	return l.inside("ledger", `psql -XAt -U clerk -v ON_ERROR_STOP=1 -c "`+statement+`"`)
}

// add adds a row, and returns a moment before the next one.
func (l *ledgerServer) add() string {
	l.t.Helper()
	l.sql("insert into entries default values")
	return app.MomentText(time.Now().Truncate(time.Microsecond))
}

const countEntries = "select count(*) from entries"

func (l *ledgerServer) hasAt(moment string, rows int) {
	l.t.Helper()
	if got := l.run.runs("homelabops open ledger " + moment + " psql -XAtc '" + countEntries + "' clerk"); got != strconv.Itoa(rows) {
		l.t.Errorf("at %s, it has %s rows, want %d", moment, got, rows)
	}
}

func (l *ledgerServer) has(instance string, rows int) {
	l.t.Helper()
	if got := l.shows(instance, "psql -XAt -U clerk -c '"+countEntries+"'"); got != strconv.Itoa(rows) {
		l.t.Errorf("%s has %s rows, want %d", instance, got, rows)
	}
}

func returnTo(moment string) string { return fmt.Sprintf("restore_point = %q", moment) }

func TestOfficialPostgreSQLReturnsToAnyMoment(t *testing.T) {
	s := newStage(t)
	l := newLedgerServer(s, offsite(serverFolder(t), "keep = { daily = 7 }"))
	await(t, "status says how recent the repository is", func() bool { // the agent records its backup a moment after the repository has it
		return strings.Contains(l.run.runs("homelabops status"), "ledger: the repository has all writes until")
	})
	l.inside("ledger", "mkdir /more/space; chown postgres /more/space")
	l.sql("create tablespace more location '/more/space'")
	l.sql("alter table entries set tablespace more")
	l.run.runs("homelabops backup ledger")

	t.Log("a crash and a restart are between the backup and the moment")
	first := l.add()
	l.incus("restart", "--force", "ledger")
	await(t, "it has recovered", func() bool { return l.exec(t.Context(), "ledger", "pg_isready -h 127.0.0.1") == nil })
	l.sql("select pg_switch_wal()")
	l.run.runs("homelabops restart ledger")
	second := l.add()
	last := l.add()
	l.hasAt(first, 1)
	l.hasAt(last, 3) // it is after the last commit

	t.Log("moments without data")
	for moment, cause := range map[string]string{
		"2027-01-05T14:28:00":  "is not a moment with a date, a time and a time zone",
		"2020-01-01T00:00:00Z": "The earliest moment that works is",
		"2999-01-01T00:00:00Z": "is in the future",
	} {
		l.run.refuses(l.config("17.6", backedUp(), returnTo(moment)), cause)
	}

	t.Log("a return that is killed during the replay, and a copy")
	says(t, l.run.runs("homelabops history ledger "+second), "restore_point = \""+second+"\"")
	l.run.write(l.config("17.6", backedUp(), returnTo(second)))
	l.run.killAt("replay the write-ahead log")
	l.expireLocks()
	l.has("ledger", 3)
	l.run.apply(l.config("17.6", backedUp(), returnTo(second)))
	l.has("ledger", 2)
	l.run.settled()

	t.Log("each history has its own period")
	periods := l.run.awaitPeriods("ledger", 2)
	l.add()
	newer := l.add()
	l.run.refuses(l.config("17.6", backedUp(), returnTo(app.MomentText(periods[1].Until.Add(2*time.Second)))), "is in a gap of the write-ahead log")
	l.hasAt(last, 3)
	copied := fmt.Sprintf(ledgerApp, "copy", "17.6", backedUp(`from = "ledger"`, fmt.Sprintf("restore = %q", newer)))
	l.add()
	l.run.apply(l.config("17.6", backedUp(`drill_every = "30d"`)) + copied)
	l.has("copy", 4)

	t.Log("a drill replays the log, and without a backup no slot is left")
	says(t, l.run.applies(l.config("17.6", backedUp(`drill_every = "30d"`))), "Drill passed", "with its write-ahead log up to")
	l.run.apply(l.config("17.6"))
	says(t, l.sql("select count(*) || ' slots' from pg_replication_slots"), "0 slots")
}

func TestOfficialLogOfPostgreSQLOutlivesItsFaults(t *testing.T) {
	nas := newStage(t)
	s := newStageOn(t, lab.Attach(t))
	repository, box := nas.restServer(), nas.inbox()
	serve := func(flags string) {
		nas.inside("rest", "echo '"+flags+"' >/flags; kill $(pidof restic-rest-server); sleep 2")
	}
	serve("--append-only")
	s.incus("profile", "device", "set", "default", "root", "size=4GiB")
	s.incus("project", "set", s.project, "limits.disk=100GiB") // then each volume needs a size
	l := newLedgerServer(s, offsite(repository)+homeMonitor(fmt.Sprintf("ping_url = %q", box.url)))

	t.Log("the repository is append-only, and the command is killed")
	first := l.add()
	l.hasAt(first, 1)
	l.run.runs("homelabops backup ledger")
	opened := l.run.shell(t.Context(), "exec homelabops open ledger latest sleep 1000")
	if err := opened.Start(); err != nil {
		t.Fatal(err)
	}
	await(t, "the copy runs", func() bool {
		return strings.Contains(l.incus("list", "sandbox-", "--columns", "s", "--format", "csv"), "RUNNING")
	})
	_ = opened.Process.Signal(syscall.SIGKILL)
	_ = opened.Wait()

	t.Log("the WAL since the backup is larger than the volume")
	l.sql("create table bulk (text text)")
	write70MB := func() {
		l.sql("insert into bulk select repeat(md5(n::text), 20) from generate_series(1, 100000) as n; truncate bulk")
		l.sql("checkpoint")
	}
	for range 20 {
		write70MB()
		l.run.periodsOf("ledger") // uploads it
	}
	afterBulk := l.add()
	time.Sleep(2 * time.Minute) // the lock of the killed command expires
	l.isTidy()
	l.hasAt(afterBulk, 2)

	t.Log("the repository is offline while the WAL outgrows the volume")
	serve("--listen :9")
	away := time.Now()
	most := 0
	for time.Since(away) < 5*time.Minute {
		write70MB()
		used, _ := strconv.Atoi(strings.Fields(l.shows("ledger", "du -sm /var/lib/postgresql/data"))[0])
		most = max(most, used)
		time.Sleep(5 * time.Second)
	}
	t.Logf("it has written %s of WAL, and used at most %d MiB of its 1 GiB", l.sql("select pg_size_pretty(pg_current_wal_lsn() - '0/0')"), most)
	inOutage := l.add()
	box.gets(t, away, "PROBLEM", "backup offsite of ledger lacks the writes since")
	says(t, l.run.planned(), "Backup lacks recent writes", "connection refused")

	t.Log("a backup ends the gap")
	serve("")
	l.run.awaitPeriods("ledger", 2)
	l.run.refuses(l.config("17.6", backedUp(), returnTo(inOutage)), "is in a gap of the write-ahead log")
	hasNoWarning(t, l.run.applies(l.config("17.6", backedUp())))

	t.Log("the manual's clean-up of an append-only repository keeps the moments")
	cleanUp := fromPage(t, "docs/guides/point-in-time.md", "If the repository is append-only", "shell")
	l.inside(theAgent, strings.ReplaceAll(cleanUp, "restic ", "backup restic "))
	l.hasAt(first, 1)
}

func TestOfficialPostgreSQLReturnsToAMomentBeforeItsMajorUpgrade(t *testing.T) {
	l := newLedgerServer(newStage(t), offsite(serverFolder(t)))
	before := l.add()
	l.add()
	l.run.apply(l.config("18.1", backedUp()))
	l.run.awaitPeriods("ledger", 2)
	after := l.add()
	l.add()
	l.hasAt(before, 1)
	l.hasAt(after, 3)
	l.run.refuses(l.config("18.1", backedUp(), returnTo(before)), "which version 18.1 can't open")
	says(t, l.run.runs("homelabops history ledger "+before), `image = "postgres:17.6"`)
	l.run.apply(l.config("17.6", backedUp(), returnTo(before)))
	l.has("ledger", 1)
	l.run.settled()

	t.Log("a new instance gets that data, although the volume from before the upgrade still exists")
	out, err := l.run.w.Apply(t.Context(), "-replace=homelabops_app.ledger")
	l.run.expect(0, out, err)
	l.has("ledger", 1)

	t.Log("and it can return to the new version")
	l.run.apply(l.config("18.1", backedUp(), returnTo(after)))
	l.has("ledger", 3)
}
