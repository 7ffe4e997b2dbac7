package argument

import (
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// maxPorts limits the number of entries in "ports", because each entry becomes up to two Incus devices and six firewall chains.
const maxPorts = 128

// PortsAttribute returns the schema of the argument "ports".
func PortsAttribute() schema.Attribute {
	return schema.ListAttribute{
		Optional: true, ElementType: types.StringType,
		MarkdownDescription: "[Ports of the server](../guides/networking.md#publish-a-port) that route to the instance, as in a Compose file: `8080:80`, " +
			"`127.0.0.1:5432:5432` or `6000-6010:6000-6010/udp`. Updated in place.",
	}
}

// Ports reads the argument "ports". It rejects an entry whose server port is also used by an earlier entry, or by one of devices, which are the Incus
// devices from the argument "devices".
func (r *Reader) Ports(list types.List, devices map[string]map[string]string) []app.Published {
	if list.IsUnknown() {
		r.MarkUnknown("ports")
	}
	if count := len(list.Elements()); count > maxPorts {
		r.Refuse(path.Root("ports"), "Invalid port", "ports has %d entries, and at most %d are possible. Combine them into ranges.", count, maxPorts)
		return nil
	}

	var all []app.Published
	for n, element := range list.Elements() {
		at := path.Root("ports").AtListIndex(n)
		text, _ := element.(types.String)
		if text.IsUnknown() {
			r.MarkUnknown("ports")
			continue
		}
		p, err := app.ParsePublished(text.ValueString())
		if err != nil {
			r.Refuse(at, "Invalid port", "%s can't be published: %s. The format is [ADDRESS:]SERVER_PORT:INSTANCE_PORT[/udp].", text, err)
			continue
		}

		if other := slices.IndexFunc(all, p.Overlaps); other >= 0 {
			r.Refuse(at, "Invalid port", "%s and %q need the same port of the server. Remove one of the two.", text, all[other])
			continue
		}
		for name, device := range devices {
			if slices.ContainsFunc(app.Listeners(device), p.Overlaps) {
				r.Refuse(at, "Invalid port", "%s and the device %s need the same port of the server. Remove the device.", text, name)
			}
		}
		all = append(all, p)
	}
	return all
}
