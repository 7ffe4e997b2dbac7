//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// quorumScene is an App named db of a replicatedStore with a monitor, and a client that writes numbered rows through any member.
type quorumScene struct {
	storeScene
	operator *operator

	lock         sync.Mutex
	acknowledged []string
	last         time.Time
}

func newQuorumScene(t *testing.T, kind string) *quorumScene {
	t.Helper()
	s := &quorumScene{storeScene: storeScene{newOrdinaryScene(t), replicatedStores[kind], kind}}
	s.w.Env = append(s.w.Env, "HOMELABOPS_ADDRESS=unix://"+s.Socket("m1"))
	s.operator = newOperator(s.scene, &cli{t: t, w: s.w})
	hasNoWarning(t, s.operator.cli.applies(s.config()))
	if kind == "galera" {
		s.Exec(t, s.project, "db-0-g0", "mariadb", "-pnot-a-real-secret", "-e", "create database shop; create table shop.numbers (n int primary key)")
	}
	return s
}

func (s *quorumScene) config(more ...string) string {
	return required + `resource "homelabops_network" "apps" { name = "hl-apps" }` + "\n" + s.operator.monitor + s.app("db", 3, more...)
}

// writesDuring adds rows through the member on a node during a call, and fails if an acknowledged row is missing afterwards.
func (s *quorumScene) writesDuring(what, node string, do func()) {
	pid := s.list("list", "^"+s.operator.instanceOn("db", node)+"$", "--columns", "p")
	ended := make(chan struct{})
	var writing sync.WaitGroup
	writing.Go(func() {
		for {
			select {
			case <-ended:
				return
			case <-time.After(200 * time.Millisecond):
				s.write(pid)
			}
		}
	})
	func() {
		defer writing.Wait()
		defer close(ended)
		do()
	}()

	reading := []string{"etcdctl", "get", "--prefix", "", "--keys-only"}
	if s.kind == "galera" {
		reading = []string{"mariadb", "-pnot-a-real-secret", "-Ne", "select n from shop.numbers"}
	}
	stored := strings.Fields(s.Exec(s.t, s.project, s.operator.instanceOn("db", node), reading...))
	lost := slices.DeleteFunc(slices.Clone(s.acknowledged), func(row string) bool { return slices.Contains(stored, row) })
	s.t.Logf("%s: %d of %d rows lost", what, len(lost), len(s.acknowledged))
	if len(lost) > 0 || len(s.acknowledged) == 0 {
		s.t.Errorf("%s: want rows, and none lost: %v", what, lost)
	}
}

// write enters the member's namespaces by itself, because Incus runs no command while it has no quorum.
func (s *quorumScene) write(pid string) {
	row := strconv.FormatInt(time.Now().UnixMilli()%1e9, 10)
	command := "etcdctl put " + row + " x"
	if s.kind == "galera" {
		command = fmt.Sprintf("mariadb -pnot-a-real-secret -e 'insert into shop.numbers values (%s)'", row)
	}
	if _, err := runShell("timeout --signal=KILL 3 nsenter --target " + pid + " --user --mount --net --root " + command); err != nil {
		return
	}

	s.lock.Lock()
	defer s.lock.Unlock()
	s.acknowledged = append(s.acknowledged, row)
	s.last = time.Now()
}

// takesWrites waits for a row that is acknowledged from now on.
func (s *quorumScene) takesWrites(after string) {
	s.t.Helper()
	began := time.Now()
	await(s.t, "a write after "+after, func() bool {
		s.lock.Lock()
		defer s.lock.Unlock()
		return s.last.After(began.Add(time.Second))
	})
	s.t.Logf("writes work %.1f s after %s", time.Since(began).Seconds(), after)
}

func TestOfficialQuorumOutlivesItsFaults(t *testing.T) {
	for _, kind := range []string{"galera", "etcd"} {
		t.Run(kind, func(t *testing.T) {
			s := newQuorumScene(t, kind)
			s.operator.isWell()
			s.losesItsLastMajority()
			s.losesANodeInAnUpdate()
			s.getsABrokenMemberRebuilt()

			s.operator.cutsPower(func() {})
			s.operator.isWell()
			s.writesDuring("a power cut", "m1", func() { s.takesWrites("a power cut") })
			s.operator.cli.settled()
		})
	}
}

func (s *quorumScene) losesItsLastMajority() {
	s.writesDuring("the loss of the last majority", "m1", func() {
		s.takesWrites("the start")
		s.do(s.PowerOff(s.t.Context(), "m3"))
		s.takesWrites("the loss of m3")
		s.waitUntilOffline("m3")

		s.do(s.Cut(s.t.Context(), "m2"))
		time.Sleep(15 * time.Second)
		s.do(s.Heal(s.t.Context(), "m2"))
		s.takesWrites("the return of m2")
		s.endFault("m3")
	})
	s.operator.isWell()
}

// losesANodeInAnUpdate turns off the node with the old and the new member, while the new one is in its health gate.
func (s *quorumScene) losesANodeInAnUpdate() {
	run := s.operator.cli
	changed := s.config(`environment = { ROUND = "2" }`)
	patient := strings.Replace(changed, `min_healthy_time = "1s"`, `min_healthy_time = "20s"`, 1)
	run.write(patient)
	says(s.t, s.operator.types("homelabops plan || true"), "unless a node fails while an old and a new member both vote")

	var node string
	run.diesAt(patient, "stays? healthy", func() { node = s.list("list", "^db-.-g1$", "--columns", "L") })
	s.writesDuring("the loss of a node in an update", s.operator.otherNode(node), func() {
		s.takesWrites("the start of the candidate")
		s.do(s.PowerOff(s.t.Context(), node))
		s.takesWrites("the loss of " + node + " with two members")
		s.endFault(node)
	})

	time.Sleep(time.Minute) // for the lock of the killed apply
	run.write(changed)
	s.operator.types("terraform apply")
	s.operator.isWell()
	if s.kind == "galera" {
		says(s.t, s.Exec(s.t, s.project, "db-0-g1", "mariadb", "-pnot-a-real-secret", "-Ne", "show status like 'wsrep_cluster_weight'"), "weight 3")
	}
}

func (s *quorumScene) getsABrokenMemberRebuilt() {
	o := s.operator
	broken := o.instanceOn("db", "m2")
	file := map[string]string{
		"etcd":   "/var/lib/etcd/" + broken + "/member/wal/0000000000000000-0000000000000000.wal",
		"galera": "/var/lib/mysql/galera/ibdata1",
	}[s.kind]

	s.writesDuring("the rebuild of "+broken, "m1", func() {
		damaged := time.Now()
		o.types("incus pause " + broken + " && head -c 1M /dev/urandom | incus file push - " + broken + file)
		_, _ = o.tries("incus stop --force " + broken + " && incus start " + broken) // etcd exits at once
		o.hears(damaged, broken)
		o.types("homelabops status")
		out := o.types("terraform apply")
		says(s.t, out, "rebuilds the broken member "+broken)
		if s.kind == "galera" { // the advice deletes the volume that was kept
			o.types(strings.Join(strings.Fields(partOf(s.t, out, "`(incus\\s+storage[^`]*)`")), " "))
		}
		if volumes := s.list("storage", "volume", "list", s.Pool(), "db-", "type=custom", "--columns", "n"); strings.Count(volumes, "-data-") != 3 {
			s.t.Errorf("want three volumes with data, got %s", volumes)
		}
	})
	o.isWell()
}
