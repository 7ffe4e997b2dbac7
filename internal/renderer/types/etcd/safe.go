package etcd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ErrUnsafe means that the provider could not confirm that the cluster keeps its quorum during a step.
var ErrUnsafe = errors.New("the step is not safe")

// safe returns an error if a step is not safe. self is the instance to add, replace or remove. If that instance doesn't
// exist yet, only self.Replica is set.
func (v view) safe(a renderer.App, step renderer.ClusterStep, self renderer.Peer) error {
	if err := v.checkQuorum(); err != nil {
		return err
	}
	if step == renderer.StepRestart {
		return v.toleratesPause(self)
	}
	if step == renderer.StepRemove {
		if err := v.checkMembers(a, self, nil); err != nil {
			return err
		}
		if m := v.find(self.Instance); m != nil {
			return v.toleratesLoss(*m)
		}
		return nil
	}
	dead := v.dead(a, step, self)
	if err := v.checkMembers(a, self, dead); err != nil {
		return err
	}
	if err := v.sameScheme(a); err != nil {
		return err
	}
	for _, m := range v.learners() {
		if m.of != nil && m.of.Replica != self.Replica {
			return fmt.Errorf("%s is a learner, and etcd allows only one learner at a time: delete the learner's instance and apply again", m.label())
		}
	}
	return v.toleratesNewVoter(dead)
}

// toleratesPause returns an error if the cluster would lack its quorum while a member is down. Unlike a removal, that doesn't lower the quorum.
func (v view) toleratesPause(self renderer.Peer) error {
	left := v.healthy()
	if m := v.find(self.Instance); m != nil && !m.learner && v.unhealthy(*m) == "" {
		left--
	}
	if needed := quorum(len(v.voters())); left < needed {
		return fmt.Errorf("without %s, only %d voters are healthy, but the quorum is %d: %s", self.Instance, left, needed, v.summary())
	}
	return nil
}

// checkQuorum returns an error if the cluster has no leader or no quorum, or has raised an alarm.
func (v view) checkQuorum() error {
	switch voters := len(v.voters()); {
	case v.leader == 0:
		return fmt.Errorf("the cluster has no leader: %s. Start the missing members", v.summary())
	case v.healthy() < quorum(voters):
		return fmt.Errorf("the cluster has no quorum: %s. Start the missing members", v.summary())
	}
	return v.alarmed()
}

// alarmed returns an error if the cluster has raised an alarm. Every member reports all alarms.
func (v view) alarmed() error {
	for _, i := range v.instances {
		if i.answer != nil {
			if err := alarmed(i.answer.alarms); err != nil {
				return err
			}
		}
	}
	return nil
}

// alarmed returns an error that explains the alarms and how to clear them, or nil if there are none.
func alarmed(alarms []string) error {
	for _, text := range alarms {
		switch {
		case strings.Contains(text, "NOSPACE"):
			return fmt.Errorf("etcd has raised the alarm NOSPACE and rejects writes, because the database has reached quota_backend_bytes (etcd reports %q). "+
				"First %s. Then run `etcdctl alarm disarm`", strings.TrimSpace(text), spaceAdvice)
		case strings.Contains(text, "CORRUPT"):
			return fmt.Errorf("etcd has raised the alarm CORRUPT, because the data of one member differs from the others (etcd reports %q). "+
				"Remove that member, then run etcdctl alarm disarm", strings.TrimSpace(text))
		}
	}
	if len(alarms) > 0 {
		return fmt.Errorf("etcd reports: %s", strings.Join(alarms, "; "))
	}
	return nil
}

// dead returns the voters to remove before a step, because etcd refuses new members while a voter is unreachable:
//   - For every step except StepAdd, the unhealthy voters of self.Replica.
//   - For StepRepair, also the voters whose instances were deleted.
func (v view) dead(a renderer.App, step renderer.ClusterStep, self renderer.Peer) []member {
	var dead []member
	for _, m := range v.voters() {
		gone := m.of == nil && belongsTo(a.Name, m) && step == renderer.StepRepair
		own := m.of != nil && m.of.Replica == self.Replica && v.unhealthy(m) != ""
		if gone || own && step != renderer.StepAdd {
			dead = append(dead, m)
		}
	}
	return dead
}

// checkMembers returns an error if the cluster's members don't match the App's instances, since the result of a step would
// be unpredictable. It ignores the members in except and the instances of self.Replica.
func (v view) checkMembers(a renderer.App, self renderer.Peer, except []member) error {
	var extra, lost, repair []string
	for _, m := range v.members {
		if m.of != nil || m.learner && belongsTo(a.Name, m) || slices.ContainsFunc(except, func(e member) bool { return e.id == m.id }) {
			continue
		}
		extra = append(extra, m.label())
		repair = append(repair, fmt.Sprintf("etcdctl member remove %x", m.id))
	}
	for _, i := range v.instances {
		if i.Active && i.Replica != self.Replica && v.find(i.Instance) == nil {
			lost = append(lost, i.Instance)
		}
	}
	if len(extra)+len(lost) == 0 {
		return nil
	}
	var names []string
	for _, m := range v.members {
		names = append(names, m.label())
	}
	var instances []string
	for _, i := range v.instances {
		instances = append(instances, i.Instance)
	}
	text := fmt.Sprintf("the etcd cluster does not match the App: the cluster has %s (%s), but the App has %s (%s)", count(len(names), "member"), strings.Join(names, ", "), count(len(instances), "instance"), strings.Join(instances, ", "))
	if len(extra) > 0 {
		text += fmt.Sprintf("; %s not part of the App: to remove what the cluster doesn't need, run %s", isAre(extra), strings.Join(repair, " and "))
	}
	if len(lost) > 0 {
		text += fmt.Sprintf("; %s not in the cluster: delete the instance and apply again", isAre(lost))
	}
	return final{errors.New(text)}
}

// isAre returns "a is" or "a, b are".
func isAre(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return strings.Join(names, ", ") + " are"
}

// sameScheme returns an error if the App's TLS setting (on or off) doesn't match the existing members.
func (v view) sameScheme(a renderer.App) error {
	want, _, _ := strings.Cut(peerURL(a, "0.0.0.0"), ":")
	for _, m := range v.members {
		for _, url := range m.peers {
			if have, _, _ := strings.Cut(url, ":"); have != want {
				return final{fmt.Errorf("TLS can't be enabled or disabled in an existing cluster: "+
					"the members use %s between them (%s is at %s), but the App's params require %s. Undo the change of tls, or create a new App", have, m.label(), url, want)}
			}
		}
	}
	return nil
}

// toleratesLoss returns an error if removing m would risk the quorum.
func (v view) toleratesLoss(m member) error {
	voters, healthy := len(v.voters()), v.healthy()
	left := healthy
	if v.unhealthy(m) == "" {
		left--
	}
	switch {
	case v.leader == 0:
		return fmt.Errorf("no member can be removed, because the cluster has no leader (%s)", v.summary())
	case healthy < quorum(voters):
		return fmt.Errorf("no member can be removed, because the cluster has no quorum (%s)", v.summary())
	case !m.learner && voters == 1:
		return fmt.Errorf("%s: %s has the only copy of the data", v.summary(), m.label())
	case !m.learner && left < quorum(voters-1):
		return fmt.Errorf("%s: without %s, only %d of %d voters would be healthy, and the quorum is %d", v.summary(), m.label(), left, voters-1, quorum(voters-1))
	}
	return nil
}

// toleratesNewVoter returns an error if the cluster can't add a voter after the dead ones are removed.
func (v view) toleratesNewVoter(dead []member) error {
	voters, healthy := len(v.voters())-len(dead), v.healthy()
	if voters == 0 {
		return final{fmt.Errorf("after the unhealthy members are removed, no voting member would be left to copy the data from: %s", v.summary())}
	}
	if healthy == voters {
		return nil
	}
	first := ""
	if len(dead) > 0 {
		first = fmt.Sprintf(". This step would first remove %s, but only %d of the remaining %s would be healthy", count(len(dead), "dead member"), healthy, count(voters, "voter"))
	}
	return fmt.Errorf("etcd accepts a new member only if all voters are healthy, but the cluster has %s%s. "+
		"Start any stopped voters, or apply again to repair the unhealthy ones", v.summary(), first)
}

// toleratesVote returns an error if promoting a learner to a voting member would risk the quorum.
func (v view) toleratesVote(m member) error {
	voters, healthy := len(v.voters())+1, v.healthy()
	if why := v.unhealthy(m); why != "" {
		return fmt.Errorf("%s %s", m.label(), why)
	}
	if healthy+1 < quorum(voters) {
		return fmt.Errorf("%s: if %s became a voter, the quorum would be %d, but only %d voters would be healthy", v.summary(), m.label(), quorum(voters), healthy+1)
	}
	return nil
}
