package argument

import (
	"maps"
	"regexp"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// DevicesAttribute returns the schema of the argument "devices".
func DevicesAttribute() schema.Attribute {
	return schema.MapAttribute{
		Optional: true, ElementType: types.MapType{ElemType: types.StringType},
		MarkdownDescription: "Additional [Incus devices](../guides/apps.md#devices). " +
			"Some cause [downtime](../guides/rollout-rules.md#downtime) during updates.",
	}
}

// deviceName matches names that Incus can safely use in paths and configuration files.
var deviceName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// Devices reads the "devices" argument. The taken map lists reserved device names, each with the argument that creates the device.
func (r *Reader) Devices(m types.Map, volumes []renderer.Volume, taken map[string]string) map[string]map[string]string {
	if m.IsUnknown() {
		r.MarkUnknown("devices")
	}
	elements := m.Elements()
	if len(elements) == 0 {
		return nil
	}
	all := map[string]map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		at := path.Root("devices").AtMapKey(name)
		keys, ok := elements[name].(types.Map)
		if !ok || keys.IsNull() {
			r.Refuse(at, "Null value", "The device %s is null. Set its type or remove it.", name)
			continue
		}
		all[name] = r.textsAt("devices", at, keys)
		_, typed := all[name]["type"]
		switch argument := taken[name]; {
		case !deviceName.MatchString(name):
			r.Refuse(at, "Invalid device name", "%q is not a device name. Use up to 63 letters, digits, dots, dashes and underscores, starting with a letter or digit.", name)
		case argument != "":
			r.Refuse(at, "Duplicate device", "The argument %[2]s already creates the device %[1]s. Remove one of the two.", name, argument)
		case slices.ContainsFunc(volumes, func(v renderer.Volume) bool { return v.Name == name }):
			r.Refuse(at, "Duplicate device", "The device %s has the same name as a volume. Rename one of the two.", name)
		case !typed && !keys.IsUnknown():
			r.Refuse(at, "Missing device type", "The device %s has no type. Set one of the device types of Incus, such as type = \"nic\".", name)
		}
	}
	return all
}
