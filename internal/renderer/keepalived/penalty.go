package keepalived

import (
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file moves the floating address to the proxy replica that reaches the most backends.
//
// A running proxy may still be unable to serve, for example if its node is cut off from the other nodes. So each replica lowers its VRRP priority by a
// penalty that grows with the fraction of backends it can't reach. A backend that is down for all replicas costs them all the same, so the address stays
// where it is, even if every backend is down.

const (
	// MaxPenalty is the largest penalty. It is small enough that a serving instance that reaches no backend still outranks a candidate, a new instance that
	// has not been promoted yet.
	MaxPenalty = activePriority - candidatePriority - 1
	// PenaltyPath is the file with the current penalty, from 0 to MaxPenalty.
	PenaltyPath = "/run/homelab-ops-vrrp-penalty"

	measurePath     = "/etc/keepalived/measure"
	measureInterval = 3 * time.Second
	// preemptDelay gives all replicas time to notice a change in the backends before one of them takes over the address.
	preemptDelay = measureInterval + time.Second
)

// Measure returns the file that installs an App type's script, which must write the penalty to PenaltyPath. keepalived runs the script regularly, and
// applies MaxPenalty if it fails twice in a row.
func Measure(script string) renderer.File {
	return renderer.File{Path: measurePath, Mode: 0o755, Content: script}
}

// The parts of keepalived's configuration that track the penalty.
var (
	penaltyDefinitions = fmt.Sprintf(`vrrp_script measure {
    script "%s"
    interval %.0f
    fall 2
    weight -%d
}

track_file penalty {
    file "%s"
    weight -1
    init_file 0
}

`, measurePath, measureInterval.Seconds(), MaxPenalty, PenaltyPath)

	penaltyTracking = fmt.Sprintf(`    preempt_delay %.0f
    track_file {
        penalty
    }
`, preemptDelay.Seconds())
)
