package instance

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/types"

	domain "github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// description is an existing instance expressed as resource arguments.
type description struct {
	model
	problems []string // settings that the resource does not support
}

// describe fills an empty model with the arguments of an existing instance, ignoring settings inherited from profiles. The notes flag
// also copies user.* keys (see renderer.IsAnnotation) to "config". Imports pass false, because these keys may belong to other software.
func describe(raw *incus.Instance, nothing model, notes bool) description {
	d := description{model: nothing}
	m := &d.model
	m.Name, m.Description = types.StringValue(raw.Name), outcome.Text(raw.Description)
	if raw.Type == vm {
		m.Type = types.StringValue(vm)
	}
	if raw.Ephemeral {
		d.refuse("the instance is ephemeral: Incus deletes it when it stops")
	}
	if !slices.Equal(raw.Profiles, []string{"default"}) {
		m.Profiles = outcome.Texts(append([]string{}, raw.Profiles...))
	}
	d.readConfig(raw, notes)
	d.readDevices(raw)
	return d
}

func (d *description) refuse(format string, args ...any) {
	d.problems = append(d.problems, fmt.Sprintf(format, args...))
}

func (d *description) readConfig(raw *incus.Instance, notes bool) {
	environment, limits, config := map[string]string{}, map[string]string{}, map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(raw.Config)) {
		value := raw.Config[key]
		variable, isVariable := strings.CutPrefix(key, "environment.")
		limit, isLimit := strings.CutPrefix(key, "limits.")
		switch {
		case strings.HasPrefix(key, "volatile."), strings.HasPrefix(key, "image."), renderer.IsContainerKey(key), domain.IsReservedKey(key),
			renderer.IsAnnotation(key) && !notes:
		case isVariable:
			environment[variable] = value
		case isLimit && slices.Contains(argument.LimitNames(raw.Type == vm), limit):
			limits[limit] = value
		case isLimit:
			d.refuse("%s = %q: this limit is not supported, because Incus can't change it on a running instance. Move the key to a profile or unset it", key, value)
		case key == secureBootKey && raw.Type == vm && (value == "true" || value == "false"):
			d.secure(func(s map[string]attr.Value) { s["secure_boot"] = types.BoolValue(value == "true") })
		default:
			config[key] = value
		}
	}
	d.Environment, d.Limits, d.Config = textMap(environment), textMap(limits), textMap(config)
}

// readContainer sets command, user and working_dir if they differ from those of the container image. See renderer.ContainerOf.
func (d *description) readContainer(config, image map[string]string) {
	c, err := renderer.ContainerOf(config, image)
	if err != nil {
		d.refuse("%s", err)
	}
	if len(c.Command) > 0 {
		d.Command = outcome.Texts(c.Command)
	}
	d.User, d.WorkingDir = outcome.Text(c.User), outcome.Text(c.WorkingDir)
}

func (d *description) secure(change func(fields map[string]attr.Value)) {
	fields := map[string]attr.Value{"tpm": types.BoolNull(), "secure_boot": types.BoolNull()}
	if !d.Security.IsNull() {
		fields = d.Security.Attributes()
	}
	change(fields)
	d.Security = types.ObjectValueMust(map[string]attr.Type{"tpm": types.BoolType, "secure_boot": types.BoolType}, fields)
}

func (d *description) readDevices(raw *incus.Instance) {
	others := map[string]attr.Value{}
	for name, device := range raw.Devices {
		switch {
		case name == domain.LogDevice:
		case name == "eth0" && d.readNetwork(device):
		case name == "root" && maps.Equal(device, map[string]string{"type": "disk", "path": "/", "pool": device["pool"]}):
			d.StoragePool = types.StringValue(device["pool"])
		case name == tpmDevice && raw.Type == vm && maps.Equal(device, map[string]string{"type": "tpm"}):
			d.secure(func(s map[string]attr.Value) { s["tpm"] = types.BoolValue(true) })
		default:
			others[name] = textMap(device)
		}
	}
	of := types.MapType{ElemType: types.StringType}
	d.Devices = types.MapNull(of)
	if len(others) > 0 {
		d.Devices = types.MapValueMust(of, others)
	}
}

// readNetwork tries to express the eth0 device as the network, static_ip and mac arguments, and reports whether it could.
func (d *description) readNetwork(device map[string]string) bool {
	if device["type"] != "nic" || device["network"] == "" || device["name"] != "eth0" {
		return false
	}
	if device["ipv4.address"] != "" && device["ipv6.address"] != "" {
		return false
	}
	if address := device["ipv4.address"] + device["ipv6.address"]; address != "" && !isAddress(address) || !isMAC(device["hwaddr"]) {
		return false
	}
	for key := range device {
		if !slices.Contains([]string{"type", "network", "name", "ipv4.address", "ipv6.address", "hwaddr"}, key) {
			return false
		}
	}
	d.Network = types.StringValue(device["network"])
	d.StaticIP = outcome.Text(device["ipv4.address"] + device["ipv6.address"])
	d.MAC = outcome.Text(device["hwaddr"])
	return true
}

// isAddress reports whether text is a valid static_ip. Incus also accepts "none" and "auto", which static_ip does not support.
func isAddress(text string) bool {
	ip, err := netip.ParseAddr(text)
	return err == nil && ip.String() == text && ip.IsGlobalUnicast()
}

// isMAC reports whether text is empty or a MAC address in canonical form.
func isMAC(text string) bool {
	hardware, err := net.ParseMAC(text)
	return text == "" || err == nil && hardware.String() == text
}

func textMap(texts map[string]string) types.Map {
	if len(texts) == 0 {
		return types.MapNull(types.StringType)
	}
	values := map[string]attr.Value{}
	for key, text := range texts {
		values[key] = types.StringValue(text)
	}
	return types.MapValueMust(types.StringType, values)
}
