package app

import (
	"github.com/hashicorp/terraform-plugin-framework/path"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// checkVolumes refuses volumes and devices that replicas can't share.
func (d *draft) checkVolumes() {
	a := &d.Want.App
	if !d.Known("name", "replicas", "nodes") || d.Want.App.Replicas < 2 {
		return
	}
	if d.Known("volumes") {
		for _, err := range plan.CheckVolumes(d.Want.DesiredState) {
			d.Refuse(path.Root("volumes"), "Several writers", "%s", sentence.Of(err))
		}
	}
	for _, held := range domain.ExclusiveResources(a.Devices) {
		if a.Devices[held.Device]["type"] == "nic" {
			d.Refuse(path.Root("devices").AtMapKey(held.Device), "Exclusive device",
				"Only one instance can use the %[2]s, but the App has %[1]d replicas. Remove it from devices or set replicas = 1. To give all replicas one address, use endpoint.", d.Want.App.Replicas, held.What)
		}
	}
}

// checkWriters refuses disk devices that several instances would write to.
func (d *draft) checkWriters() {
	class, ok := d.Class()
	if !ok || !d.Known("name", "replicas", "nodes", "devices") {
		return
	}
	for _, err := range plan.CheckWriters(d.Want.DesiredState, class) {
		d.Refuse(path.Root("devices"), "Several writers", "%s", sentence.Of(err))
	}
}
