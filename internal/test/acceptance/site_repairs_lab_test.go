//go:build lab

package acceptance_test

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestOfficialRepairsKeepEveryRow has the faults in which a repair could take the only copy of a row for an outdated one.
func TestOfficialRepairsKeepEveryRow(t *testing.T) {
	cluster := newCrashCluster(t)
	for _, one := range []struct {
		name, kind string
		faults     []func(*crashScene)
	}{
		{"lost", "patroni", []func(*crashScene){
			(*crashScene).losesThePrimarysInstance, (*crashScene).losesThePrimarysInstanceAndAStandby, (*crashScene).losesThePrimaryForGood,
		}},
		{"twice", "patroni", []func(*crashScene){(*crashScene).keepsItsLogicalSlot, (*crashScene).opensATimelineTwice}},
		{"secrets", "patroni", []func(*crashScene){(*crashScene).changesPasswordsDespiteKills}},
		{"galera", "galera", []func(*crashScene){(*crashScene).closesGalerasPorts, (*crashScene).losesPowerBeforeApplying}},
	} {
		t.Run(one.name, func(t *testing.T) {
			t.Parallel()
			s := newCrashScene(t, cluster, one.kind, one.name)
			for _, fault := range one.faults {
				fault(s)
				s.repair()
				s.verify(one.name)
			}
			s.cli.settled()
		})
	}
}

// letsThePrimaryCommitAlone stops the standbys, and then the primary, after it has acknowledged rows without them.
func (s *crashScene) letsThePrimaryCommitAlone() (primary string, standbys []string) {
	primary = s.writer()
	standbys = slices.DeleteFunc(s.running(), func(member string) bool { return member == primary })
	s.incus("stop --force", standbys...)
	s.writer()
	time.Sleep(5 * time.Second)
	s.incus("stop --force", primary)
	return primary, standbys
}

func (s *crashScene) losesThePrimarysInstance() {
	primary, standbys := s.letsThePrimaryCommitAlone()
	s.incus("delete", primary)
	s.incus("start", standbys...)
	s.types("terraform apply")
	if volumes := s.list("storage", "volume", "list", s.Pool(), s.name+"-", "type=custom", "--columns", "n"); strings.Count(volumes, "-data-") != 3 {
		s.t.Errorf("want the new primary on the volume of the old one, got %s", volumes)
	}
}

func (s *crashScene) losesThePrimarysInstanceAndAStandby() {
	primary, standbys := s.letsThePrimaryCommitAlone()
	s.incus("delete", standbys[0])
	s.deleteKeptVolumes(false)
	s.incus("delete", primary)
	s.incus("start", standbys[1])
	time.Sleep(10 * time.Second)
	s.types("terraform apply")
}

func (s *crashScene) losesThePrimaryForGood() {
	s.lock.Lock()
	safe := slices.Clone(s.acknowledged)
	s.lock.Unlock()
	primary, standbys := s.letsThePrimaryCommitAlone()
	s.incus("delete", primary)
	s.deleteKeptVolumes(false)
	s.lock.Lock()
	s.acknowledged = safe
	s.lock.Unlock()
	s.incus("start", standbys...)

	var status string
	s.within(3*time.Minute, "status reports the outage", func() bool {
		time.Sleep(10 * time.Second)
		status, _ = s.tries("homelabops status " + s.name)
		return strings.Contains(status, "is not healthy")
	})
	advice := "homelabops switchover " + s.name + " --force"
	says(s.t, status, standbys[0]+" is a standby at", standbys[1]+" is a standby at", "behind the last primary", advice)
	says(s.t, s.cli.fails(s.config), advice)

	began := time.Now()
	says(s.t, s.types(advice), "The primary is now", "It lacks the writes that only other members had")
	s.writer()
	s.timed("from the forced promotion to the first write", began)
}

// opensATimelineTwice lets a former primary be promoted after its successor has acknowledged rows alone.
func (s *crashScene) opensATimelineTwice() {
	first := s.writer()
	s.incus("stop --force", first)
	second, third := s.letsThePrimaryCommitAlone()
	s.incus("start", first)
	s.types("homelabops switchover " + s.name + " --force")
	s.writer()
	for range 3 { // get ahead of the other timeline
		_, err := s.inMember(first, psqlOverTCP+"'insert into numbers select -max(abs(n)) - 1 from numbers; select pg_switch_wal()'")
		s.do(err)
	}
	s.incus("start", append(third, second)...)
}

func (s *crashScene) keepsItsLogicalSlot() {
	_, err := s.inMember(s.writer(), psqlOverTCP+`"select pg_create_logical_replication_slot('orders', 'pgoutput')"`)
	s.do(err)
	status, _ := s.tries("homelabops status " + s.name)
	says(s.t, status, "the logical replication slot orders exists only on")
	refusal, err := s.tries("homelabops switchover " + s.name)
	if err == nil {
		s.t.Fatal("the switchover has lost the slot")
	}

	s.types(strings.Join(strings.Fields(partOf(s.t, refusal, "`(incus\\s+exec[^`]*)`")), " "))
	s.within(3*time.Minute, "a switchover succeeds", func() bool {
		_, err := s.tries("homelabops switchover " + s.name)
		return err == nil
	})
	slots, err := s.inMember(s.writer(), psqlOverTCP+`"select slot_name from pg_replication_slots where slot_type = 'logical'"`)
	s.do(err)
	says(s.t, slots, "orders")
}

// changesPasswordsDespiteKills kills the apply while it changes the passwords, with one member stopped.
func (s *crashScene) changesPasswordsDespiteKills() {
	primary := s.writer()
	s.incus("stop --force", slices.DeleteFunc(s.running(), func(member string) bool { return member == primary })[0])
	s.config = strings.NewReplacer("replication-1", "replication-2", "restapi-1", "restapi-2", "secrets_wo_version = 1", "secrets_wo_version = 2",
		`wal_level = "logical"`, `wal_level = "logical", work_mem = "8MB"`).Replace(s.config)

	s.cli.diesAt(s.config, "change the secrets", func() { time.Sleep(time.Second) })
	time.Sleep(time.Minute) // for the lock of the killed apply
	s.types("terraform apply")
	says(s.t, s.list("list", "^"+s.name+"-", "--columns", "n"), s.name+"-0-g0 "+s.name+"-1-g0 "+s.name+"-2-g0")
	s.types("homelabops switchover " + s.name)
}

func (s *crashScene) closesGalerasPorts() {
	for _, stranger := range []string{"stranger-tool", "secrets-0-g0"} {
		await(s.t, stranger+" runs", func() bool { return s.list("list", "^"+stranger+"$", "status=running", "--columns", "n") != "" })
		s.expectAnswers(0, stranger, s.name, 4444, 4567, 4568, 4569)
		if len(s.answering(stranger, s.name, 3306)) == 0 {
			s.t.Errorf("%s doesn't reach the database's own port", stranger)
		}
	}

	const withoutGalera = `mv /usr/lib/galera /usr/lib/elsewhere; /etc/homelab-ops/galera/member check; mv /usr/lib/elsewhere /usr/lib/galera`
	says(s.t, s.Exec(s.t, s.project, s.writer(), "sh", "-c", withoutGalera), "it has no Galera", "no tag with -ubi")

	_, err := s.inMember(s.writer(), "mariadb -pnot-a-real-secret -e 'set global innodb_flush_log_at_trx_commit = 2'")
	s.do(err)
	status, _ := s.tries("homelabops status " + s.name)
	says(s.t, status, "innodb_flush_log_at_trx_commit is not 1")
	s.types("homelabops restart " + s.name)
}

// losesPowerBeforeApplying lets two members form a cluster of their own while they have not applied the last row of the third.
func (s *crashScene) losesPowerBeforeApplying() {
	members := s.running()
	for _, member := range members[:2] {
		s.types("incus exec " + member + " -- mariadb -pnot-a-real-secret -e 'flush tables with read lock; select sleep(600)' >/dev/null 2>&1 &")
	}
	time.Sleep(3 * time.Second)
	if !s.writeThrough(members[2]) {
		s.t.Fatal("the third member accepts no row")
	}
	s.incus("stop --force", members[2])
	await(s.t, "two members are a primary component", func() bool {
		return strings.Count(s.Exec(s.t, s.project, members[0], "cat", "/var/lib/mysql/galera/gvwstate.dat"), "member:") == 2
	})
	s.incus("stop --force", members[:2]...)

	s.incus("start", members[:2]...)
	await(s.t, "they wait for the third", func() bool {
		out, _ := s.tries("incus exec " + members[0] + " -- /etc/homelab-ops/galera/member status")
		return strings.Contains(out, "does not answer")
	})
	time.Sleep(15 * time.Second)
	if member := s.writeRow(); member != "" {
		s.t.Errorf("%s has resumed without the third member", member)
	}
}
