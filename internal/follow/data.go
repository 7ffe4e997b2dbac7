package follow

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// HasData reports whether an App, or a service of a stack, can write to anything that outlives its instances.
func (r *Record) HasData(a renderer.App) bool {
	return len(a.Volumes) > 0 || app.HoldsData(a.Devices) || r.DataDevice
}

// NoteDevices sets DataDevice. Only the server knows the devices of profiles, and a plan can't ask it.
func (r *Record) NoteDevices(seen inventory.App) {
	r.DataDevice = false
	for _, i := range seen.Instances() {
		r.DataDevice = r.DataDevice || app.HoldsData(i.Devices)
	}
}
