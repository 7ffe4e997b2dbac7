package staticsite

import "github.com/homelabops/terraform-provider-homelabops/internal/renderer"

// format0InventoryPath is the former value of inventoryPath. Instances that were created in format 0, the first version of the provider's stored data, use
// it until their first reload.
const format0InventoryPath = "/var/lib/homelab-ops/static-site"

// Format0 implements renderer.Format0Renderer. It moves the inventory file to its former path, which reproduces the hashes of those instances.
func (Renderer) Format0(_ renderer.App, spec *renderer.Spec) {
	for n, f := range spec.InPlace.Files {
		if f.Path == inventoryPath {
			spec.InPlace.Files[n].Path = format0InventoryPath
		}
	}
}
