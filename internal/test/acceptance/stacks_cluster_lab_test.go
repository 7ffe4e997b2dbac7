//go:build lab

package acceptance_test

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

// ledgerWithWeb continues ledger. Release 3 of web fails.
const ledgerWithWeb = `    ports: ["39432:5432"]
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["39080:8080"]
    environment: {STANDIN_DATA: /files, STANDIN_FAILS: 1}
    volumes: [files:/files, ./config:/config]
    depends_on: [db]
`

// wanderer writes numbered rows to the database, on whichever node answers.
type wanderer struct {
	confirmed []int
	times     []time.Time
	stop      func()
}

func startWanderer(t *testing.T, s *scene, first int) *wanderer {
	ctx, cancel := context.WithCancel(t.Context())
	w, ended := &wanderer{}, make(chan struct{})
	w.stop = func() {
		cancel()
		<-ended
	}
	go func() {
		defer close(ended)
		for n, try := first, 0; ctx.Err() == nil; try++ {
			node := s.Members()[try%3]
			config, _ := pgx.ParseConfig(fmt.Sprintf("host=%s port=39432 user=postgres sslmode=disable connect_timeout=1", node.IP()))
			config.DialFunc = node.Dial
			db, err := pgx.ConnectConfig(ctx, config)
			for ; err == nil; time.Sleep(20 * time.Millisecond) {
				n++
				brief, done := context.WithTimeout(ctx, 3*time.Second)
				if _, err = db.Exec(brief, "insert into rows values ($1)", n); err == nil {
					w.confirmed, w.times = append(w.confirmed, n), append(w.times, time.Now())
				}
				done()
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
	return w
}

// lost returns the confirmed rows that an instance lacks, and when the first of them was written.
func (w *wanderer) lost(s *scene, instance string) (count int, since time.Time) {
	s.t.Helper()
	out, err := s.Incus(s.t.Context(), "exec", instance, "--", "psql", "-U", "postgres", "-Atc", "select n from rows")
	s.do(err)
	have := strings.Fields(out)
	for at, n := range w.confirmed {
		if !slices.Contains(have, strconv.Itoa(n)) {
			count++
			since = cmp.Or(since, w.times[at])
		}
	}
	return count, since
}

func (w *wanderer) longestPause() (longest time.Duration) {
	for n := 1; n < len(w.times); n++ {
		longest = max(longest, w.times[n].Sub(w.times[n-1]))
	}
	return longest
}

// TestOfficialStackMovesAndOutlivesItsNode follows the guide on the node of a stack.
func TestOfficialStackMovesAndOutlivesItsNode(t *testing.T) {
	t.Parallel()
	s := newPrivateScene(t)
	s.ShareRegistry(t)
	run := &cli{t: t, w: s.w}
	run.file("shop/compose.yaml", ledger+ledgerWithWeb)
	run.file("shop/config/color", "red")
	base := s.withGarage(run)
	config := func(node string, tag int, backup ...string) string {
		return base + stack("shop", fmt.Sprintf("node = %q\nvariables = { TAG = %d }", node, tag), backedUp(backup...))
	}
	list := s.list
	runs := func(want string) {
		t.Helper()
		if got := strings.ReplaceAll(list("list", "^shop-", "--columns", "nsL"), "READY", "RUNNING"); got != want {
			t.Errorf("the instances are %q, want %q", got, want)
		}
	}
	volumes := func() string { return list("storage", "volume", "list", s.Pool(), "type=custom", "--columns", "nL") }
	run.apply(config("m2", 1))
	s.inside("shop-db", psql("create table rows (n int); create table ballast as select n, (select string_agg(md5(n || '.' || m), '') "+
		"from generate_series(1, 30) m) from generate_series(1, 205000) n")+"; "+psql("checkpoint"))
	run.apply(config("m2", 2))

	t.Log("a move fails on the new node")
	w := startWanderer(t, s, 0)
	says(t, run.rollsBack(config("m3", 3), failedMigration), "on node m3 is kept as old-shop-db-")
	w.stop()
	runs("shop-db,RUNNING,m2 shop-web,RUNNING,m2")
	if lost, _ := w.lost(s, "shop-db"); lost > 0 {
		t.Errorf("the rollback has lost %d rows", lost)
	}

	t.Log("a move")
	w = startWanderer(t, s, 100_000)
	run.file("shop/config/color", "blue") // it is written while two nodes have its volume
	said := run.applies(config("m3", 2))
	says(t, said, "go from node m2 to m3")
	time.Sleep(time.Second)
	w.stop()
	lost, _ := w.lost(s, "shop-db")
	size, err := s.Incus(t.Context(), "exec", "shop-db", "--", "psql", "-U", "postgres", "-Atc", "select pg_size_pretty(pg_database_size('postgres'))")
	s.do(err)
	t.Logf("%d of %d rows lost, down for %.1f s, with a database of %s", lost, len(w.confirmed), w.longestPause().Seconds(), size)
	if lost > 0 || strings.Contains(" "+volumes(), " shop-db,m2") {
		t.Errorf("%d rows are lost. The volumes: %s", lost, volumes())
	}
	runs("shop-db,RUNNING,m3 shop-web,RUNNING,m3")
	s.inside("shop-web", "grep blue /config/color; test $(stat -c %u /config/color) = 0")
	says(t, list("storage", "volume", "snapshot", "list", s.Pool(), "shop-db"), "shop-g0")
	run.settled()

	t.Log("its node is killed")
	w = startWanderer(t, s, 200_000)
	s.inside(theAgent+"-m3", "backup now")
	s.do(s.Crash("m3"))
	w.stop()
	s.waitUntilOffline("m3")
	says(t, s.settled("without the node of the stack").Text, "its node m3 is offline")
	run.write(config("m2", 2))
	s.refused(`Set backup.restore = "latest"`)
	began := time.Now()
	said = run.applies(config("m2", 2, latest))
	s.timed("the start from its backup", began)
	says(t, said, "Node is given up", "The backup's age is")
	lost, since := w.lost(s, "shop-db-on-m2")
	t.Logf("%d of %d rows are lost, all since %s. The plan said: %s", lost, len(w.confirmed), since.UTC().Format(time.TimeOnly),
		regexp.MustCompile(`it starts with the data of .*? written since`).FindString(strings.Join(strings.Fields(said), " ")))
	s.inside("shop-web-on-m2", "test $(hostname) = shop-web; nc -w 2 db 5432 </dev/null; test $("+fetch(s.Members()[1].IP().String()+":39080/release")+") = 2")
	run.settled()

	t.Log("an update while that node is off")
	run.file("shop/config/color", "green")
	run.apply(config("m2", 1, latest))
	s.inside("shop-web-on-m2", "grep green /config/color")
	run.file("shop/compose.yaml", ledger+strings.Replace(ledgerWithWeb, "39080:8080", "39080:8081", 1))
	s.refused("Incus changes no network while a node is offline: m3")
	run.file("shop/compose.yaml", ledger+ledgerWithWeb)

	t.Log("the node returns")
	s.endFault("m3")
	runs("shop-db,STOPPED,m3 shop-db-on-m2,RUNNING,m2 shop-web,STOPPED,m3 shop-web-on-m2,RUNNING,m2")
	if out, err := s.Incus(t.Context(), "exec", theAgent+"-m3", "--", "backup", "now", "shop"); err == nil {
		t.Errorf("its agent has backed up the old copy: %s", out)
	} else {
		says(t, err.Error(), `this agent doesn't back up "shop"`)
	}
	says(t, run.applies(config("m2", 1, latest)), "Old copy is deleted", "volume shop-db on node m3 is kept as old-shop-db-")
	runs("shop-db-on-m2,RUNNING,m2 shop-web-on-m2,RUNNING,m2")
	t.Logf("the volumes: %s", volumes())
	run.settled()
	run.destroy()
	if left := list("network", "list") + list("network", "acl", "list") + list("profile", "list"); strings.Contains(left, "shop-") {
		t.Errorf("left: %s", left)
	}
}
