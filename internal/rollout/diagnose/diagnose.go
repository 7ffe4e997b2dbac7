// Package diagnose finds what is wrong with deployed Apps between applies, for a refresh, a plan and `homelabops status`. It changes nothing.
package diagnose

import "github.com/homelabops/terraform-provider-homelabops/internal/rollout"

// Diagnoser looks at the Apps in the project of an engine.
type Diagnoser struct{ engine *rollout.Engine }

// On returns the Diagnoser of an engine.
func On(e *rollout.Engine) Diagnoser { return Diagnoser{e} }
