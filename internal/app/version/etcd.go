package version

import "fmt"

// Etcd is the policy of etcd, which follows semantic versioning and limits changes between minor releases.
var Etcd = &Policy{majorLength: leading(1), minorLength: 2, majorNoun: "major version", checkChange: etcdStep}

const (
	// before36 is the first patch release of 3.5 that can be upgraded to 3.6. Before 3.5.20 a promoted learner can
	// become a learner again, and before 3.5.26 a removed member can come back (etcd's "Upgrade etcd from v3.5 to
	// v3.6", and its blog of 2025-12). Both affect clusters whose members were replaced one by one, as the provider
	// does.
	before36 = 26
)

// etcdStep follows etcd's manual. Upgrades stay within a minor release or go to the next one ("Upgrading etcd clusters and applications":
// skipping one "will likely fail"). A downgrade to the previous minor release is possible from 3.6 on.
func etcdStep(from, to Version) Compatibility {
	f, t := from.Number(1), to.Number(1)
	back := fmt.Sprintf("Create a new App with etcd %s and restore a snapshot taken by etcd %s", to.Series(2), to.Series(2))
	switch {
	case from.Number(0) != to.Number(0):
		return refuse(back, "changes between major versions of etcd are not supported: %s → %s", from, to)
	case t > f+1:
		return refuse(inTurn(from, f+1, t), "etcd can only be upgraded by one minor release at a time, but %s → %s skips %s", from, to, minors(from, f+1, t-1))
	case t == f+1 && from.Series(2) == "3.5" && from.Number(2) < before36:
		return refuse(fmt.Sprintf("Upgrade to 3.5.%d or a later 3.5 release first, then to %s", before36, to),
			"an upgrade to 3.6 from releases before 3.5.%d can turn members back into learners and bring back removed members", before36)
	case t >= f:
		return allowed
	case from.Number(0) != 3 || t < 5: // a 3.4 member can join a 3.5 cluster only with a flag that the provider does not set
		return refuse(back, "etcd can't be downgraded from %s to %s", from.Series(2), to.Series(2))
	case t < f-1:
		return refuse(inTurn(from, f-1, t), "etcd can only be downgraded by one minor release at a time, but %s → %s skips %s", from, to, minors(from, f-1, t+1))
	}
	s := to.Series(2)
	return allowWith("the downgrade to %s must be enabled in etcd first: before you apply, run `etcdctl downgrade validate %s` and `etcdctl downgrade enable %s`, and wait until `etcdctl endpoint status -w table` shows storage version %s.0 for all members", s, s, s, s)
}

func inTurn(v Version, first, last int64) string {
	return fmt.Sprintf("Apply these versions one after the other: %s", minors(v, first, last))
}

// minors lists the minor releases from first to last, such as "3.4, 3.5" or "3.6, 3.5". Long lists are shortened.
func minors(v Version, first, last int64) string {
	step := int64(1)
	if last < first {
		step = -1
	}
	one := func(minor int64) string { return fmt.Sprintf("%d.%d", v.Number(0), minor) }
	if (last-first)*step > 5 {
		return one(first) + ", …, " + one(last)
	}
	text := one(first)
	for minor := first; minor != last; {
		minor += step
		text += ", " + one(minor)
	}
	return text
}
