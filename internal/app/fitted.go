package app

import (
	"encoding/json"
	"maps"
)

// Keys of the tags of a device that the provider has fitted to its image or its server.
const (
	KeyFitted = TagPrefix + "fitted"  // the configured values of the keys that it has changed, as JSON
	KeyPartOf = TagPrefix + "part-of" // the configured device for which it has added this one
)

// Adapted returns a device with changes that AsWritten undoes. An empty value removes its key.
func Adapted(device, changes map[string]string) map[string]string {
	written := map[string]string{}
	for key := range changes {
		written[key] = device[key]
	}
	_ = json.Unmarshal([]byte(device[KeyFitted]), &written) // it may have been fitted before
	text, _ := json.Marshal(written)                        // can't fail for strings
	device = patched(device, changes)
	device[KeyFitted] = string(text)
	return device
}

// AsWritten returns a device as it is configured.
func AsWritten(device map[string]string) map[string]string {
	written := map[string]string{KeyFitted: ""}
	if device[KeyFitted] == "" || json.Unmarshal([]byte(device[KeyFitted]), &written) != nil {
		return device
	}
	return patched(device, written)
}

// AdaptedLike returns a configured device with the changes that Adapted has made to an existing one.
func AdaptedLike(have, device map[string]string) map[string]string {
	var changes map[string]string
	if json.Unmarshal([]byte(have[KeyFitted]), &changes) != nil {
		return device
	}
	for key := range changes {
		changes[key] = have[key]
	}
	return Adapted(device, changes)
}

func patched(device, changes map[string]string) map[string]string {
	device = maps.Clone(device)
	maps.Copy(device, changes)
	maps.DeleteFunc(device, func(_, value string) bool { return value == "" })
	return device
}
