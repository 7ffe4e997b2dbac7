package version

import "fmt"

// Compatibility reports whether a version change is supported: the new version must work with the existing data, and with cluster members that
// still run the old version.
type Compatibility struct {
	Allowed bool
	Reason  string // if not allowed: the reason, as a clause
	WayOut  string // if not allowed: what to do instead, as a sentence without a full stop
	// Caution is what users must know or do before an allowed change, as a clause; may be empty.
	Caution string
	// Upgrade means that the new version can use the data only after a major upgrade, and can't join the old version's cluster.
	Upgrade bool
}

// Refusal returns why the change is refused and what to do instead, or "" if it is allowed.
func (v Compatibility) Refusal() string {
	if v.Allowed {
		return ""
	}
	return v.Reason + ". " + v.WayOut
}

// CheckStep checks whether a policy supports a version change. It allows versions that can't be compared, leaving that decision to
// package plan.
func CheckStep(p *Policy, from, to string) Compatibility {
	f, err := ParseFor(p, from)
	if err != nil {
		return allowed
	}
	t, err := ParseFor(p, to)
	if err != nil {
		return allowed
	}
	return p.orDefault().check(f, t)
}

// CanRollBack reports whether a partly upgraded cluster can still change from version `upgraded` to version `to`.
func CanRollBack(p *Policy, upgraded, to string) bool {
	s := p.orDefault()
	change, _ := Classify(p, upgraded, to)
	return !s.isUpgradeFinal || change != Downgrade || CheckStep(p, upgraded, to).Allowed
}

// allowed is the Compatibility for a supported change that needs no warning.
var allowed = Compatibility{Allowed: true}

func refuse(wayOut, reason string, args ...any) Compatibility {
	return Compatibility{Reason: fmt.Sprintf(reason, args...), WayOut: wayOut}
}

func allowWith(caution string, args ...any) Compatibility {
	return Compatibility{Allowed: true, Caution: fmt.Sprintf(caution, args...)}
}

func (p *Policy) check(from, to Version) Compatibility {
	if p.checkChange == nil {
		return allowed
	}
	v := p.checkChange(from, to)
	if v.Allowed && v.Caution == "" && to.Prerelease() && to.compareSoftware(from) != 0 {
		v.Caution = fmt.Sprintf("%s is a pre-release, which may not be upgradable to later versions", to)
	}
	return v
}
