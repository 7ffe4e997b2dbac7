package preflight

import (
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// slowPoolWarnings warns if a new App has volumes in a pool with the driver "dir", where each snapshot is a full copy. An existing App gets no
// warning, because the downtime estimate of each update includes these copies.
func (c PlannedChange) slowPoolWarnings() []inventory.Problem {
	isNewApp := c.Want.Prior.New
	stopsForSnapshots := c.Plan.Class == app.ExclusiveHolder // only one instance at a time can use the data
	if !isNewApp || !stopsForSnapshots {
		return nil
	}

	var all []inventory.Problem
	var anyReplica plan.Task
	for _, v := range c.Volumes.OfTask(c.Seen, anyReplica, anyNode).All() {
		isManagedByUser := v.Want.Existing != ""
		if isManagedByUser || fleet.Find(c.Site.Pools, v.Pool).Driver != "dir" {
			continue
		}
		all = append(all, inventory.Problem{WarningTitle: "Pool without fast snapshots", OfServer: true, Err: fmt.Errorf("pool %q has the driver dir, "+
			"so each update copies all data while the software is stopped, and each restore point needs as much space as the data. "+
			"For more than a few gigabytes, create another pool, and set storage_pool = \"fast\":\n"+
			"  incus storage create fast btrfs size=100GiB", v.Pool)})
	}
	return deduplicate(all)
}

// kernelModuleWarnings warns if a container would load br_netfilter on IncusOS, where that module breaks the published ports of all instances.
func (c PlannedChange) kernelModuleWarnings(config map[string]string) []inventory.Problem {
	if !c.Site.Server.IsIncusOS() || !strings.Contains(config["linux.kernel_modules"], "br_netfilter") {
		return nil
	}
	return []inventory.Problem{inventory.Warning("Module breaks published ports", "linux.kernel_modules loads br_netfilter on the server. "+
		"On IncusOS, that breaks the ports and endpoints of all instances until the next reboot. Use a virtual machine instead of a container")}
}
