package etcd

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// answer is the status that etcd reports in an instance.
type answer struct {
	member  uint64
	cluster uint64
	leader  uint64 // 0 if there is none
	applied uint64 // index of the last raft entry in the database
	learner bool
	dbSize  int64
	alarms  []string // NOSPACE, CORRUPT and other errors
}

// instance is an instance of the App with the status of its etcd.
type instance struct {
	renderer.Peer
	answer *answer // nil if etcd did not respond
	err    error   // why answer is nil
}

// member is an entry in the cluster's list of members.
type member struct {
	id      uint64
	name    string // empty until the first start
	peers   []string
	clients []string
	learner bool
	of      *instance // instance that runs this member; nil if the App has none
}

// view is the state of a cluster at one moment: its members and the App's instances. All decisions are based on it.
type view struct {
	cluster   uint64
	leader    uint64 // 0 if no instance knows it
	members   []member
	instances []*instance
}

var errOtherCluster = errors.New("belongs to the etcd cluster")

// newView derives the cluster ID and the leader from the instances' responses. Call pair to fill in the members.
func newView(instances []*instance) view {
	v := view{instances: instances}
	weight, follow := map[uint64]int{}, map[uint64]int{}
	for _, i := range instances {
		if i.answer == nil {
			continue
		}
		// If instances report different cluster IDs, trust the promoted instances.
		weight[i.answer.cluster]++
		if i.Active {
			weight[i.answer.cluster] += len(instances)
		}
	}
	v.cluster = heaviest(weight)
	for _, i := range instances {
		switch {
		case i.answer == nil:
		case i.answer.cluster != v.cluster:
			i.err = fmt.Errorf("%w %x, but the App's cluster is %x", errOtherCluster, i.answer.cluster, v.cluster)
			i.answer = nil
		case i.answer.leader != 0:
			follow[i.answer.leader]++
		}
	}
	v.leader = heaviest(follow)
	return v
}

// heaviest returns the key with the largest weight, or 0 for an empty map. The smallest key wins a tie.
func heaviest(weight map[uint64]int) uint64 {
	var best uint64
	for key, w := range weight {
		if best == 0 || w > weight[best] || w == weight[best] && key < best {
			best = key
		}
	}
	return best
}

// pair assigns an instance to each member: by the member ID that the instance reports, by name, or by address if the
// member has never started.
func (v *view) pair(members []member) {
	v.members = members
	taken := map[*instance]bool{}
	match := func(is func(m member, i *instance) bool) {
		for n := range v.members {
			for _, i := range v.instances {
				if v.members[n].of == nil && !taken[i] && is(v.members[n], i) {
					v.members[n].of, taken[i] = i, true
				}
			}
		}
	}
	match(func(m member, i *instance) bool { return i.answer != nil && i.answer.member == m.id })
	match(func(m member, i *instance) bool { return m.name == i.Instance })
	match(func(m member, i *instance) bool { return m.name == "" && i.answer == nil && at(m.peers, i.Addresses) })
	slices.SortFunc(v.members, func(a, b member) int { return cmp.Compare(a.label(), b.label()) })
}

// at reports whether the host of any URL is in addresses.
func at(urls, addresses []string) bool {
	return slices.ContainsFunc(urls, func(url string) bool { return slices.Contains(addresses, hostOf(url)) })
}

// label returns the member's name for messages.
func (m member) label() string {
	switch {
	case m.of != nil:
		return m.of.Instance
	case m.name != "":
		return m.name
	}
	return fmt.Sprintf("%x at %s", m.id, strings.Join(m.peers, ","))
}

// find returns the member with the given instance name, or nil.
func (v view) find(name string) *member {
	for n := range v.members {
		if i := v.members[n].of; i != nil && i.Instance == name {
			return &v.members[n]
		}
	}
	return nil
}

func (v view) voters() []member {
	return slices.DeleteFunc(slices.Clone(v.members), func(m member) bool { return m.learner })
}

func (v view) learners() []member {
	return slices.DeleteFunc(slices.Clone(v.members), func(m member) bool { return !m.learner })
}

// unhealthy returns why m is unhealthy, or "". If the whole cluster has no leader, that doesn't count against m.
func (v view) unhealthy(m member) string {
	i := m.of
	switch {
	case i == nil:
		return "has no instance"
	case !i.Running:
		return "is not running, or its node is offline"
	case i.answer == nil:
		return i.err.Error()
	case i.answer.leader == 0 && v.leader != 0:
		return "has no leader"
	case i.answer.leader != v.leader:
		return "follows a different leader"
	}
	return ""
}

// healthy returns the number of healthy voters.
func (v view) healthy() int {
	n := 0
	for _, m := range v.voters() {
		if v.unhealthy(m) == "" {
			n++
		}
	}
	return n
}

// summary describes the voters for error messages.
func (v view) summary() string {
	var ill []string
	for _, m := range v.voters() {
		if why := v.unhealthy(m); why != "" {
			ill = append(ill, m.label()+" "+why)
		}
	}
	text := fmt.Sprintf("%s, %d healthy, quorum %d", count(len(v.voters()), "voter"), v.healthy(), quorum(len(v.voters())))
	if len(ill) > 0 {
		text += " (" + strings.Join(ill, "; ") + ")"
	}
	return text
}

// failures describes why no instance could list the members.
func (v view) failures() string {
	var all []string
	for _, i := range v.instances {
		switch {
		case i.err != nil:
			all = append(all, i.Instance+" "+i.err.Error())
		case i.answer.learner:
			all = append(all, i.Instance+" is a learner")
		}
	}
	return strings.Join(all, "; ")
}

// generation matches the generation at the end of an instance name, such as -g1 in web-0-g1.
var generation = regexp.MustCompile(`-g[0-9]+$`)

// belongsTo reports whether a member belongs to a current or deleted instance of the App. It assumes that a learner without
// a name is left over from a rollout. That is safe: such a learner has never started, and has no vote and no data.
func belongsTo(app string, m member) bool {
	if m.name == "" {
		return m.learner
	}
	return m.of != nil || strings.HasPrefix(m.name, app+"-") && generation.MatchString(m.name)
}
