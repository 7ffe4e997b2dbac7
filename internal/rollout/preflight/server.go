package preflight

import (
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// slowPoolNotices warns a new App of pools whose snapshots are copies. Later, the estimate of an update's downtime includes them.
func (c PlannedChange) slowPoolNotices() []inventory.Problem {
	if !c.Want.Prior.New || c.Plan.Class != app.ExclusiveHolder {
		return nil
	}
	var all []inventory.Problem
	for _, v := range c.Volumes.OfTask(c.Seen, plan.Task{}, "").All() {
		if v.Want.Existing != "" || fleet.Find(c.Site.Pools, v.Pool).Driver != "dir" {
			continue
		}
		all = append(all, inventory.Problem{WarningTitle: "Pool without fast snapshots", OfServer: true, Err: fmt.Errorf("pool %q has the driver dir, "+
			"so each update copies all data while the software is stopped, and each restore point needs as much space as the data. "+
			"For more than a few gigabytes, create another pool, and set storage_pool = \"fast\":\n"+
			"  incus storage create fast btrfs size=100GiB", v.Pool)})
	}
	return once(all)
}

// moduleNotices warns if a container would load a module with which IncusOS breaks the published ports of all instances.
func (c PlannedChange) moduleNotices(config map[string]string) []inventory.Problem {
	if !c.Site.Server.IsIncusOS() || !strings.Contains(config["linux.kernel_modules"], "br_netfilter") {
		return nil
	}
	return []inventory.Problem{inventory.Warning("Module breaks published ports", "linux.kernel_modules loads br_netfilter on the server. "+
		"On IncusOS, that breaks the ports and endpoints of all instances until the next reboot. Use a virtual machine instead of a container")}
}
