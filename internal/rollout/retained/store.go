// Package retained manages what outlives the instances of an App or a stack: its volumes, the history of the builds that have run on its data, and the
// images that are kept for that data. It also passes all of these on to a new name.
package retained

import "github.com/homelabops/terraform-provider-homelabops/internal/rollout"

// Store reads and changes what is retained in the project of an engine.
type Store struct{ engine *rollout.Engine }

// On returns the Store of an engine.
func On(e *rollout.Engine) Store { return Store{e} }
