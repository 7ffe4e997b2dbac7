package app

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"
)

// The provider sometimes has to adapt a device that the user has configured, so that it works with the image or on the server. It then records the
// user's original values in a tag on the device, so that the device can later be compared with the configuration.

// Keys of the tags on devices that the provider has adapted or added.
const (
	KeyOriginalValues = TagPrefix + "fitted"  // the original values of the keys that the provider has changed, as JSON
	KeyPartOf         = TagPrefix + "part-of" // on an added device: the name of the configured device that it belongs to
)

// AdaptDevice returns a copy of device with the changes applied and the original values recorded in KeyOriginalValues. An empty value removes its key.
func AdaptDevice(device, changes map[string]string) map[string]string {
	originals := map[string]string{}
	for key := range changes {
		originals[key] = device[key]
	}
	_ = json.Unmarshal([]byte(device[KeyOriginalValues]), &originals) // if the device was adapted before, keep the first originals
	text, _ := json.Marshal(originals)                                // can't fail for strings

	device = withChanges(device, changes)
	device[KeyOriginalValues] = string(text)
	return device
}

// DeviceAsWritten undoes AdaptDevice: it returns the device as the user has configured it.
func DeviceAsWritten(device map[string]string) map[string]string {
	originals := map[string]string{KeyOriginalValues: ""} // the empty value makes withChanges remove the tag itself
	if device[KeyOriginalValues] == "" || json.Unmarshal([]byte(device[KeyOriginalValues]), &originals) != nil {
		return device
	}

	// These two values have only been spelled differently. Take them from the device, so that a change by hand shows.
	if originals["network"] != "" {
		originals["network"] = cmp.Or(device["network"], device["parent"])
	}
	if originals["ipv4.address"] != "" {
		originals["ipv4.address"], _, _ = strings.Cut(device["ipv4.address"], "/")
	}
	return withChanges(device, originals)
}

// AdaptDeviceLike applies to a configured device the same changes that AdaptDevice has made to an existing device.
func AdaptDeviceLike(existing, device map[string]string) map[string]string {
	var changes map[string]string
	if json.Unmarshal([]byte(existing[KeyOriginalValues]), &changes) != nil {
		return device
	}
	for key := range changes { // the tag names the changed keys, but holds their original values
		changes[key] = existing[key]
	}

	// For the two values that are only spelled differently, the configuration wins; see DeviceAsWritten.
	if _, isAdapted := changes["network"]; isAdapted {
		maps.Copy(changes, AsParent(device["network"]))
	}
	if _, isAdapted := changes["ipv4.address"]; isAdapted && device["ipv4.address"] != "" {
		address, _, _ := strings.Cut(existing["ipv4.address"], "/")
		changes["ipv4.address"] = device["ipv4.address"] + strings.TrimPrefix(existing["ipv4.address"], address) // with the prefix length
	}
	return AdaptDevice(device, changes)
}

// withChanges returns a copy of device with the changes applied, and without keys whose value is empty.
func withChanges(device, changes map[string]string) map[string]string {
	device = maps.Clone(device)
	maps.Copy(device, changes)
	maps.DeleteFunc(device, func(_, value string) bool { return value == "" })
	return device
}

// NetworkOf returns the managed network of a NIC, or "" if it has none. The provider may have rewritten the NIC to name its bridge as the parent.
func NetworkOf(nic map[string]string) string { return DeviceAsWritten(nic)["network"] }

// AsParent returns the changes for AdaptDevice with which a NIC names a managed bridge as its parent, instead of as its network.
func AsParent(bridge string) map[string]string {
	return map[string]string{"network": "", "nictype": "bridged", "parent": bridge}
}
