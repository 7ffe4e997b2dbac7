package keepalived

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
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

// The parts of keepalived's configuration that track the penalty. withPenalty inserts penaltyDefinitions before instanceLine, and replaces trackLine with
// penaltyTracking.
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
    track_script {
        measure
`, preemptDelay.Seconds())
)

const (
	instanceLine = "vrrp_instance app {\n"
	trackLine    = "    track_script {\n"
)

// withPenalty adds penalty tracking to a configuration. The hashes use the configuration without it, which is what instances from earlier releases have, so
// those instances are not replaced.
func withPenalty(config string) string {
	return strings.NewReplacer(instanceLine, penaltyDefinitions+instanceLine, trackLine, penaltyTracking).Replace(config)
}

// withoutPenalty is the inverse of withPenalty.
func withoutPenalty(config string) string {
	return strings.NewReplacer(penaltyDefinitions, "", penaltyTracking, trackLine).Replace(config)
}

// Audit warns if an instance runs keepalived with a configuration from an earlier release, which lacks the penalty.
func Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	text, _, _ := machine.ReadFile(ctx, instance, configPath)
	if !strings.Contains(text, servesPath) || strings.Contains(text, measurePath) {
		return nil
	}
	return app.Warnings{app.Warningf("Floating address ignores backends", "an earlier provider has created its instances, so the floating address "+
		"stays on a replica that reaches no backend. %s.", renderer.ReplaceAdvice)}
}
