//go:build lab

package acceptance_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// crashKind says how to use the database of a crashScene. The commands run in a member.
type crashKind struct {
	arguments     string // of the App
	setUp, insert string // insert has a %d for the row
	read          string // prints all rows that this member has
}

const psqlOverTCP = "env PGPASSWORD=secret-1 /usr/lib/postgresql/bin/psql -XAtq -h 127.0.0.1 -U postgres -c "

var crashKinds = map[string]crashKind{
	"patroni": {
		arguments: `type = "postgres"
  image     = "` + sitePostgres + `"
  upstreams = { dcs = { app = "dcs" } }
  volumes   = { data = { path = "/var/lib/postgresql/data" } }
  params    = { ttl = "20s", loop_wait = "2s", retry_timeout = "8s", postgresql = { wal_level = "logical" } }
  secrets_wo         = { superuser = "secret-1", replication = "replication-1", restapi = "restapi-1" }
  secrets_wo_version = 1`,
		setUp: psqlOverTCP + "'create table numbers (n int primary key)'", insert: psqlOverTCP + "'insert into numbers values (%d)'",
		read: psqlOverTCP + "'select n from numbers'",
	},
	"etcd":     etcdCrashKind("v3.7.5"),
	"etcd-3-5": etcdCrashKind("v3.5.16"), // its force-new-cluster lets members differ
	"galera": {
		arguments: `type = "galera"` + "\n" + replicatedStores["galera"].arguments,
		setUp:     "mariadb -pnot-a-real-secret -e 'create database shop; create table shop.numbers (n int primary key)'",
		insert:    "mariadb -pnot-a-real-secret -e 'insert into shop.numbers values (%d)'",
		read:      "mariadb -pnot-a-real-secret -Ne 'select n from shop.numbers'",
	},
}

func etcdCrashKind(tag string) crashKind {
	return crashKind{
		arguments: `type = "etcd"` + "\n" + strings.Replace(replicatedStores["etcd"].arguments, "v3.5.16", tag, 1),
		setUp:     "etcdctl endpoint health", insert: "etcdctl put %d x", read: "etcdctl get --prefix '' --keys-only --consistency s",
	}
}

// crashScene is an App with three members on a cluster that it shares with others, and a client that records each acknowledged row.
type crashScene struct {
	*operator
	crashKind
	name, config string

	lock         sync.Mutex
	processes    map[string]string // the ID of the first process of each running member
	acknowledged []string
	next         atomic.Int64
}

const crashApp = `
resource "homelabops_app" "db" {
  name     = %q
  replicas = 3
  network  = "hl-apps"
  rollout  = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
  %s
}
`

// newCrashCluster returns a cluster with a network, and with an etcd for Patroni.
func newCrashCluster(t *testing.T) *scene {
	t.Helper()
	s := newOrdinaryScene(t, "postgres/trixie")
	dcs := strings.Replace(fmt.Sprintf(crashApp, "dcs", crashKinds["etcd"].arguments), `"hl-apps"`, "homelabops_network.apps.name", 1)
	(&cli{t: t, w: s.w}).apply(s.block() + `resource "homelabops_network" "apps" { name = "hl-apps" }` + dcs + strangerStack)
	return s
}

func newCrashScene(t *testing.T, cluster *scene, kind, name string) *crashScene {
	t.Helper()
	own := sceneOn(t, cluster.Cluster, cluster.project, nil)
	s := &crashScene{operator: &operator{scene: own, cli: &cli{t: t, w: own.w}, box: &inbox{}}, crashKind: crashKinds[kind], name: name}
	s.config = own.block() + fmt.Sprintf(crashApp, name, s.arguments)
	s.cli.installCommand()
	s.cli.apply(s.config)
	s.look()
	if !slices.ContainsFunc(s.running(), func(member string) bool { _, err := s.inMember(member, s.setUp); return err == nil }) {
		t.Fatal("no member accepts " + s.setUp)
	}

	ended := make(chan struct{})
	var writing sync.WaitGroup
	writing.Go(func() {
		for {
			select {
			case <-ended:
				return
			case <-time.After(400 * time.Millisecond):
				s.writeRow()
			}
		}
	})
	t.Cleanup(func() {
		close(ended)
		writing.Wait()
	})
	return s
}

// look finds the running members.
func (s *crashScene) look() {
	found := map[string]string{}
	for row := range strings.FieldsSeq(s.list("list", "^"+s.name+"-[0-9]", "status=running", "--columns", "np")) {
		member, process, _ := strings.Cut(row, ",")
		found[member] = process
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	s.processes = found
}

func (s *crashScene) running() []string {
	s.lock.Lock()
	defer s.lock.Unlock()
	return slices.Sorted(maps.Keys(s.processes))
}

// inMember enters the member's namespaces by itself, which is much quicker than `incus exec`.
func (s *crashScene) inMember(member, command string) (string, error) {
	s.lock.Lock()
	process := s.processes[member]
	s.lock.Unlock()
	return runShell("PATH=$PATH:/usr/local/bin timeout --signal=KILL 4 nsenter --target '" + process + "' --user --mount --net --root " + command)
}

// writeRow tries the members in random order, and returns the one that has acknowledged a row, or "".
func (s *crashScene) writeRow() string {
	members := s.running()
	rand.Shuffle(len(members), func(a, b int) { members[a], members[b] = members[b], members[a] })
	for _, member := range members {
		if s.writeThrough(member) {
			return member
		}
	}
	return ""
}

func (s *crashScene) writeThrough(member string) bool {
	row := s.next.Add(1)
	if _, err := s.inMember(member, fmt.Sprintf(s.insert, row)); err != nil {
		return false
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	s.acknowledged = append(s.acknowledged, strconv.FormatInt(row, 10))
	return true
}

// writer waits until a member acknowledges a row, and returns it.
func (s *crashScene) writer() (member string) {
	s.t.Helper()
	s.within(4*time.Minute, "a write succeeds", func() bool {
		s.look()
		member = s.writeRow()
		return member != ""
	})
	return member
}

// incus runs a command of Incus for members.
func (s *crashScene) incus(command string, members ...string) {
	s.t.Helper()
	if len(members) > 0 {
		s.types("incus " + command + " " + strings.Join(members, " "))
		s.look()
	}
}

// repair applies until the App has no problem, as status advises.
func (s *crashScene) repair() {
	s.t.Helper()
	s.within(10*time.Minute, "the applies have repaired "+s.name, func() bool {
		if out, err := s.tries("terraform apply"); err != nil {
			says(s.t, out, "was started again, but it doesn't replicate", "Apply again to rebuild")
		}
		s.look()
		status, _ := s.tries("homelabops status " + s.name)
		if strings.Contains(status, "pg_rewind is still off") {
			says(s.t, s.types("homelabops switchover "+s.name+" --force"), "The primary already is")
			return false
		}
		isWell := !words("PROBLEM").MatchString(status) && !strings.Contains(status, "starting") && !strings.Contains(status, "catching up")
		if !isWell {
			time.Sleep(15 * time.Second)
		}
		return isWell
	})
}

// verify fails if an acknowledged row is neither in the members nor in a kept volume, or if the members differ. It deletes the kept volumes.
func (s *crashScene) verify(what string) {
	s.t.Helper()
	s.writer()
	s.lock.Lock()
	wanted := slices.Clone(s.acknowledged)
	s.lock.Unlock()
	upTo := s.next.Load() - 1

	var stored [][]string
	differ := func() bool {
		return len(stored) != 3 || !slices.Equal(stored[0], stored[1]) || !slices.Equal(stored[0], stored[2])
	}
	for try := 0; try < 10 && differ(); try++ { // a member may be a moment behind
		time.Sleep(2 * time.Second)
		stored = nil
		for _, member := range s.running() {
			out, _ := s.inMember(member, s.read)
			stored = append(stored, slices.Sorted(strings.FieldsSeq(out)))
		}
		for n := range stored {
			stored[n] = slices.DeleteFunc(stored[n], func(row string) bool { number, _ := strconv.ParseInt(row, 10, 64); return number > upTo+1 })
		}
	}

	missing := slices.DeleteFunc(wanted, func(row string) bool { return slices.Contains(stored[0], row) })
	kept := s.deleteKeptVolumes(len(missing) > 0)
	lost := slices.DeleteFunc(slices.Clone(missing), func(row string) bool { return slices.Contains(kept, row) })
	s.t.Logf("RESULT %s: %d rows in the members, %d only in kept volumes, %d lost; members differ: %t",
		what, len(stored[0]), len(missing)-len(lost), len(lost), differ())
	if len(lost) > 0 || differ() {
		s.t.Errorf("%s: lost %v; the members have %v", what, lost, stored)
	}

	s.lock.Lock()
	defer s.lock.Unlock()
	s.acknowledged = slices.DeleteFunc(s.acknowledged, func(row string) bool { return slices.Contains(missing, row) })
}

// readKeptVolume starts PostgreSQL by itself on a kept volume.
const readKeptVolume = `chown -R postgres: /kept && rm -f /kept/pgdata/standby.signal /kept/pgdata/postmaster.pid && cd / &&
su -s /bin/sh postgres -c 'PATH=/usr/lib/postgresql/bin:$PATH
options="-k /tmp -c dynamic_shared_memory_type=sysv -c hba_file=/kept/pgdata/pg_hba.conf -c ident_file=/kept/pgdata/pg_ident.conf"
pg_ctl -D /kept/pgdata -w -l /tmp/log -o "$options" start >/dev/null || cat /tmp/log >&2
psql -XAtq -h /tmp -c "select n from numbers"'`

// deleteKeptVolumes returns the rows of the volumes if read is set, which works only for PostgreSQL.
func (s *crashScene) deleteKeptVolumes(read bool) (rows []string) {
	for row := range strings.FieldsSeq(s.list("storage", "volume", "list", s.Pool(), "type=custom", "--columns", "nuL")) {
		volume, node, isUnused := strings.Cut(row, ",0,")
		if !isUnused || !strings.HasPrefix(volume, s.name+"-") || !strings.Contains(volume, "-data-") {
			continue
		}
		if reader := "reader-" + s.name; read && strings.Contains(s.arguments, "postgres") {
			s.types(fmt.Sprintf("incus launch -q %s %s --target %s", sitePostgres, reader, node))
			s.types(fmt.Sprintf("incus storage volume attach %s %s %s kept /kept", s.Pool(), volume, reader))
			rows = append(rows, strings.Fields(s.Exec(s.t, s.project, reader, "sh", "-c", readKeptVolume))...)
			s.types("incus delete --force " + reader)
		}
		s.types(fmt.Sprintf("incus storage volume delete %s %s --target %s", s.Pool(), volume, node))
	}
	return rows
}

// crash kills some members in random order, with random pauses, and returns them.
func (s *crashScene) crash(random *rand.Rand, count int, longestPause time.Duration) []string {
	members := s.running()
	random.Shuffle(len(members), func(a, b int) { members[a], members[b] = members[b], members[a] })
	for _, member := range members[:count] {
		s.writeRow()
		s.incus("stop --force", member)
		time.Sleep(time.Duration(random.Int64N(int64(longestPause))))
	}
	return members[:count]
}

// patroniSequence crashes members, lets one of them return, may promote it by force, and then lets the others return or deletes them.
func (s *crashScene) patroniSequence(random *rand.Rand) {
	down := s.crash(random, min(1+random.IntN(4), 3), 30*time.Second)
	if len(down) == 3 {
		first := random.IntN(3)
		s.incus("start", down[first])
		down = slices.Delete(down, first, first+1)
	}
	if random.IntN(3) > 0 {
		s.types("homelabops switchover " + s.name + " --force")
		s.writer()
		time.Sleep(5 * time.Second)
	}
	for _, member := range down {
		if command := []string{"start", "start", "delete", ""}[random.IntN(4)]; command != "" {
			s.incus(command, member)
		}
	}
}

// etcdSequence freezes all members right after a write, so that they have no time to save that it is committed.
func (s *crashScene) etcdSequence(random *rand.Rand) {
	down := s.crash(random, random.IntN(2), 3*time.Second)
	member, alive := s.writer(), s.running()
	row := s.next.Add(1)
	s.lock.Lock()
	freeze := " && kill -STOP " + strings.Join(slices.Collect(maps.Values(s.processes)), " ")
	s.lock.Unlock()
	if _, err := s.inMember(member, fmt.Sprintf(s.insert, row)+freeze); err != nil {
		s.t.Fatal(err)
	}
	s.lock.Lock()
	s.acknowledged = append(s.acknowledged, strconv.FormatInt(row, 10))
	s.lock.Unlock()

	s.incus("stop --force", alive...)
	if all := slices.Concat(down, alive); random.IntN(5) > 0 {
		s.incus("delete", all...)
	} else {
		s.incus("start", all...)
	}
}

func (s *crashScene) galeraSequence(random *rand.Rand) {
	down := s.crash(random, 2+random.IntN(2), 12*time.Second)
	random.Shuffle(len(down), func(a, b int) { down[a], down[b] = down[b], down[a] })
	for _, member := range down[random.IntN(2):] { // the apply starts the rest
		s.incus("start", member)
		time.Sleep(time.Duration(random.Int64N(int64(20 * time.Second))))
	}
}

func TestTortureOfficialCrashesLoseNoRow(t *testing.T) {
	cluster := newCrashCluster(t)
	const sequences = 5
	for n, app := range []struct {
		name, kind string
		sequence   func(*crashScene, *rand.Rand)
	}{
		{"patroni-a", "patroni", (*crashScene).patroniSequence},
		{"patroni-b", "patroni", (*crashScene).patroniSequence},
		{"patroni-c", "patroni", (*crashScene).patroniSequence},
		{"patroni-d", "patroni", (*crashScene).patroniSequence},
		{"etcd-new", "etcd", (*crashScene).etcdSequence},
		{"etcd-old", "etcd-3-5", (*crashScene).etcdSequence},
		{"galera", "galera", (*crashScene).galeraSequence},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			s := newCrashScene(t, cluster, app.kind, app.name)
			for seed := uint64(n * sequences); seed < uint64((n+1)*sequences); seed++ {
				s.writer()
				app.sequence(s, rand.New(rand.NewPCG(seed, 0)))
				s.repair()
				s.verify(fmt.Sprint(app.name, " with seed ", seed))
			}
			s.cli.destroy()
		})
	}
}
