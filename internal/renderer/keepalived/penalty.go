package keepalived

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A proxy that runs may still be unable to serve, for example if its node has lost the network between the nodes. So each replica lowers its
// priority by a penalty, which grows with the share of backends that it doesn't reach. The address goes to the replica that reaches the most.
// A backend that is down for all replicas costs all of them the same, so the address stays, even if no backend is left.

const (
	// MaxPenalty keeps a promoted instance above a candidate, even if it reaches no backend.
	MaxPenalty = activePriority - candidatePriority - 1
	// PenaltyPath is the file with the current penalty, from 0 to MaxPenalty.
	PenaltyPath = "/run/homelab-ops-vrrp-penalty"

	measurePath     = "/etc/keepalived/measure"
	measureInterval = 3 * time.Second
	// preemptDelay gives all replicas the time to notice a change of the backends, before one of them takes the address.
	preemptDelay = measureInterval + time.Second
)

// Measure returns the file for a script that writes the penalty to PenaltyPath. If the script fails twice in a row, the instance gets MaxPenalty.
func Measure(script string) renderer.File {
	return renderer.File{Path: measurePath, Mode: 0o755, Content: script}
}

// The parts of the configuration that track the penalty, and the lines before which they stand.
var (
	definitions = fmt.Sprintf(`vrrp_script measure {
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

	tracking = fmt.Sprintf(`    preempt_delay %.0f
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

// withPenalty extends the configuration that deployed instances have, and that the hashes still go by.
func withPenalty(config string) string {
	return strings.NewReplacer(instanceLine, definitions+instanceLine, trackLine, tracking).Replace(config)
}

func withoutPenalty(config string) string {
	return strings.NewReplacer(definitions, "", tracking, trackLine).Replace(config)
}

// Audit warns if an instance has a configuration without the penalty.
func Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	text, _, _ := machine.ReadFile(ctx, instance, configPath)
	if !strings.Contains(text, servesPath) || strings.Contains(text, measurePath) {
		return nil
	}
	return app.Warnings{app.Warningf("Floating address ignores backends", "an earlier provider has created its instances, so the floating address "+
		"stays on a replica that reaches no backend. %s.", renderer.ReplaceAdvice)}
}
