package plan

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// The steps of a major upgrade. They run only on the primary, which is determined at apply time. The other replicas then rejoin as standbys.
var (
	upgradeSingle = Steps{
		Forward: Sequence{
			Preparing: {PrepareUpgrade, Rehearse}, Stopping: {StopWriter}, Releasing: {UpgradeData, SuspendOld}, Renaming: {CreateInstance, RenameNew},
			Starting: {StartInstance}, Checking: {JoinCluster, GetHealthy}, Promoting: {Promote}, Switching: {SwitchTraffic}, Committing: {AcceptClients},
		},
		Back: UpgradeBack,
	}
	upgradeCluster = Steps{
		Forward: upgradeSingle.Forward.With(Stopping, StopStandbys, StopWriter).With(Releasing, UpgradeData, SuspendCluster).With(Renaming, CreateInstance),
		Back:    UpgradeBack,
	}
	// UpgradeBack acts on all instances of the App. Package upgrade has its functions.
	UpgradeBack = []Step{DeleteUpgraded, DeleteClones, RestartOldVersion, ClearRoles}
)

func (p Plan) upgradeSteps() Steps {
	if p.Order == Members {
		return upgradeCluster
	}
	return upgradeSingle
}

// checkUpgrade sets the downtime of a major upgrade. It refuses changes that are not safe together with an upgrade.
func (p *Plan) checkUpgrade(seen inventory.App, want DesiredState) {
	why, helpers := "", seen.WithRole(app.Helper)
	switch upgraded := seen.Upgraded(); {
	case seen.Upgrading() && p.Has(Skip):
		why = "a major upgrade is unfinished, and the node of a replica is offline. Bring the node back and apply again"
	case upgraded != nil:
		removed := slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Current == upgraded && t.Action == Remove })
		if v := version.CheckStep(p.Versions, upgraded.Tags.Version, p.To); !v.Allowed || v.Upgrade || removed {
			why = fmt.Sprintf("the upgrade to version %s is unfinished. It can't be rolled back, because clients may already have written to %s. First finish that upgrade by applying its configuration again",
				upgraded.Tags.Version, upgraded.Name)
		}
	case len(seen.WithRole(app.OldStandby)) > 0 && len(seen.WithRole(app.OldWriter)) == 0:
		why = "a major upgrade is unfinished, and the old primary is gone. The remaining standbys may lack the latest data. " +
			"If a destroy was interrupted, destroy again. To use the standbys anyway, run `incus config unset INSTANCE " + app.KeyUpgrade + "` for each of them"
	case len(helpers) > 0 && len(seen.WithRole(app.OldWriter)) == 0 && p.Has(Create) && version.CheckStep(p.Versions, helpers[0].Tags.Version, p.To).Allowed:
		why = fmt.Sprintf("the upgrade to version %s is unfinished, and the old primary is gone. Its volumes still have the data of the old version. "+
			"If a destroy was interrupted, destroy again. Otherwise first apply the configuration with the previous image and version", helpers[0].Tags.Version)
	case p.Strategy == MajorUpgrade:
		p.Downtime = "the time to upgrade the data, plus " + p.policy.longestWait()
		why = p.upgradeRefusal(seen, want)
	}
	if why != "" {
		p.Strategy, p.Reason = Refused, why
	}
}

// upgradeRefusal returns why a major upgrade can't begin; empty if it can.
func (p Plan) upgradeRefusal(seen inventory.App, want DesiredState) string {
	const first = ". First apply the configuration with the previous image and version"
	for _, t := range p.Tasks {
		switch {
		case t.Action != Replace:
			return fmt.Sprintf("a major upgrade must replace all replicas, but the plan would %s replica %q", t.Action, t.Replica.Key) + first
		case !t.Current.Running() && t.Current.Tags.Upgrade == "":
			return fmt.Sprintf("a major upgrade needs running instances, but %s is not running", t.Current.Name) + first
		case t.Candidate != nil || slices.ContainsFunc(t.Discard, func(i *inventory.Instance) bool { return i.Tags.Upgrade == "" }):
			return fmt.Sprintf("an earlier update of replica %q is unfinished", t.Replica.Key) + first
		case len(t.Data) > 0 || t.Leaves || !want.Allows(seen, t.Replica.Node, t.Current.Node):
			return "a major upgrade can't move a replica to another pool or node. Keep the previous pools, nodes and cluster_group, " +
				"and change them after the upgrade"
		}
	}
	if p.Class.AllowsRolling() && !p.policy.AllowDowntime {
		return "a major upgrade stops all replicas. To allow this, set rollout.allow_downtime = true"
	}
	return ""
}

// upgradeTexts describes a major upgrade.
func (p Plan) upgradeTexts() []string {
	t, standbys := p.Tasks[0], []string(nil)
	if p.Class.AllowsRolling() {
		t.role = "primary"
		standbys = []string{"create new standbys from the new primary"}
	}
	end := "delete all old instances, but keep the old data for " + retry.Text(p.policy.KeepOldFor)
	return slices.Concat(p.describeNew(t, t.Steps.Forward.All()), standbys, []string{end})
}
