package plan

import (
	"fmt"
	"strings"
)

// Staleness describes how the plan that is computed during an apply differs from the plan that Terraform showed to the user.
type Staleness struct {
	Instance string
	Cause    error
	Advice   string
}

// Stale returns the first difference between the instances in p and those that Terraform's plan showed, or nil if there is none. A difference means
// that the App changed on the server between plan and apply.
func (p Plan) Stale(want Request) *Staleness {
	if want.Expected.Instances == nil {
		return nil
	}

	stale := func(instance, format string, args ...any) *Staleness {
		return &Staleness{instance, fmt.Errorf(format, args...), "The App changed after this plan was created. Run `terraform plan` again."}
	}

	for _, t := range p.Tasks {
		key := t.Replica.Key
		plannedName := want.Expected.Instances[key] // want.Expected is what the plan showed, and want.Prior is the state that the plan was based on
		switch generation, known := want.Expected.Generations[key]; {
		case t.Action == Remove && t.Current != nil && want.Prior.App.Replicas[key] == nil: // the replica has appeared since the plan
			return stale(t.Current.Name, "replica %q (%s) would be removed, but the plan doesn't show that", key, t.Current.Name)
		case known && plannedName == t.Instance && t.Creates() && generation != t.Generation: // the same name, but for a different instance
			return stale(t.Instance, "the plan keeps instance %s, but the instance would be replaced if the apply continued (%s)",
				t.Instance, strings.Join(t.Reasons, "; "))
		case plannedName == "" || t.Action == Remove || plannedName == t.Instance: // nothing was promised, or the promise holds
		case t.Action == Skip: // the replica's node is offline
			s := stale(t.Instance, "for replica %q, the plan shows instance %q, but %s", key, plannedName, t.Reasons[0])
			s.Advice = "Run `terraform plan` again to skip this replica, or bring its node back and apply again."
			return s
		default:
			return stale(t.Instance, "for replica %q, the plan shows instance %q, but the apply would use %q", key, plannedName, t.Instance)
		}
	}
	return nil
}
