package app

import (
	"encoding/json"
	"maps"
)

// The provider sometimes has to adapt a device that the user has configured, so that it works with the image or on the server. It then records the
// user's original values in a tag on the device, so that the device can later be compared with the configuration.

// Keys of the tags on devices that the provider has adapted or added.
const (
	KeyFitted = TagPrefix + "fitted"  // the original values of the keys that the provider has changed, as JSON
	KeyPartOf = TagPrefix + "part-of" // on an added device: the name of the configured device that it belongs to
)

// Adapted returns a copy of device with the changes applied and the original values recorded in KeyFitted. An empty value removes its key.
func Adapted(device, changes map[string]string) map[string]string {
	originals := map[string]string{}
	for key := range changes {
		originals[key] = device[key]
	}
	_ = json.Unmarshal([]byte(device[KeyFitted]), &originals) // if the device was adapted before, keep the first originals
	text, _ := json.Marshal(originals)                        // can't fail for strings

	device = withChanges(device, changes)
	device[KeyFitted] = string(text)
	return device
}

// AsWritten undoes Adapted: it returns the device as the user has configured it.
func AsWritten(device map[string]string) map[string]string {
	originals := map[string]string{KeyFitted: ""} // the empty value makes withChanges remove the tag itself
	if device[KeyFitted] == "" || json.Unmarshal([]byte(device[KeyFitted]), &originals) != nil {
		return device
	}
	return withChanges(device, originals)
}

// AdaptedLike applies to a configured device the same changes that Adapted has made to an existing device.
func AdaptedLike(existing, device map[string]string) map[string]string {
	var changes map[string]string
	if json.Unmarshal([]byte(existing[KeyFitted]), &changes) != nil {
		return device
	}
	for key := range changes { // the tag names the changed keys, but holds their original values
		changes[key] = existing[key]
	}
	return Adapted(device, changes)
}

// withChanges returns a copy of device with the changes applied, and without keys whose value is empty.
func withChanges(device, changes map[string]string) map[string]string {
	device = maps.Clone(device)
	maps.Copy(device, changes)
	maps.DeleteFunc(device, func(_, value string) bool { return value == "" })
	return device
}
