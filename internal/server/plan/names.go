package plan

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// InitialName returns the name that a replica's instance has until the rollout renames it. For example, the replacement for an instance with the
// stable name "db" is created as "db-g1", and becomes "db" only after the old instance has stopped.
func (p Plan) InitialName(t Task) string {
	switch {
	case !p.StableNames:
		return t.Instance
	case t.Candidate != nil: // the task reuses the new instance of an interrupted apply
		return t.Candidate.Name
	case t.Action == Replace:
		return app.WithGeneration(t.Instance, t.Generation)
	case t.Action == Create || t.Current == nil:
		return t.Instance
	}
	return t.Current.Name
}

// NewNames returns the names that a task gives to new or renamed instances. With stable names, this includes the name to which the old instance is
// renamed to make way for the new one.
func (p Plan) NewNames(t Task) []string {
	if !t.Creates() {
		return nil
	}
	var names []string
	if t.Candidate == nil {
		names = append(names, p.InitialName(t))
	}
	if p.StableNames && t.Current != nil {
		names = append(names, t.Instance)
		if oldInstanceName := app.WithGeneration(t.Instance, t.Current.Tags.Generation); oldInstanceName != t.Current.Name {
			names = append(names, oldInstanceName)
		}
	}
	return names
}
