package replica

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Replica statuses. The planned status is Running, unless the replica is skipped. Any other status that a refresh finds therefore
// shows up as a diff in the next plan.
const (
	Running     = "running"
	Stopped     = "stopped"
	NoAddress   = "no-address"
	Missing     = "missing"
	Broken      = "broken"
	Drifted     = "drifted"
	Unfinished  = "unfinished"
	Candidate   = "candidate"
	Unreachable = "unreachable"
)

// statusOf returns a replica's status. If its node is not online, it returns the node's status instead.
func statusOf(m *inventory.Replica, nodes map[string]app.NodeStatus, want plan.Rendered, known bool) string {
	if m.Active == nil {
		return Candidate
	}
	switch node := nodes[m.Active.Node]; {
	case m.Active.Unreachable():
		return Unreachable
	case node != "" && node != app.NodeOnline:
		return string(node)
	case m.Active.Fault != nil:
		return Broken
	case !m.Active.Running():
		return Stopped
	case m.Active.Unaddressed:
		return NoAddress
	case m.Active.Unguarded:
		return Drifted
	case len(m.Active.Drift) > 0, len(m.Active.Stale) > 0, known && (m.Active.Tags.Spec != want.Cold || m.Active.Tags.InPlace != want.InPlace):
		return Drifted
	case m.Candidate != nil || len(m.Retired) > 0 || m.Active.Tags.Upgrade != "":
		return Unfinished
	}
	return Running
}
