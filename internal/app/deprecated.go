package app

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"
)

// This file keeps the provider compatible with instances and volumes whose tags were written in format 0, the first version of the stored data. It
// is the only code that reads such tags: InCurrentFormat converts them in memory, so that all other code sees the current format.

// DeprecatedReplicaVariable is the former name of the variable HOMELABOPS_REPLICA. Instances get both.
const DeprecatedReplicaVariable = "HOMELABOPS_MEMBER"

// Format0Hash is the prefix with which InCurrentFormat marks a hash from format 0. Such a hash can't be converted without the App's configuration.
const Format0Hash = "0:"

// Keys of the tags that exist only in format 0.
const (
	keyMember       = TagPrefix + "member"        // now KeyReplica
	keyHot          = TagPrefix + "hot"           // now KeyInPlace, the hash of the settings that can be updated in place
	keyHealthySince = TagPrefix + "healthy-since" // has no successor
)

// IsFormat0 reports whether the tags of an instance or a volume are in format 0.
func IsFormat0(config map[string]string) bool {
	hasCurrentTags := isNonNegativeInt(config[KeyFormat]) || config[KeyInPlace] != ""
	return !hasCurrentTags && (config[keyMember] != "" || config[keyHot] != "")
}

// InCurrentFormat returns the configuration of an instance or a volume with its tags converted to the current format. It never modifies config, and returns
// the same map if there is nothing to convert. A tag that can't be parsed is kept, so that the code that reads it can report the error.
func InCurrentFormat(config map[string]string) map[string]string {
	if !IsFormat0(config) {
		return config
	}

	converted := maps.Clone(config)
	for _, key := range []string{keyMember, keyHot, keyHealthySince} {
		delete(converted, key)
	}
	converted[KeyFormat], converted[KeyReplica] = FormatTag, cmp.Or(config[KeyReplica], config[keyMember])
	// Mark both hashes of the instance's settings as format 0, without doubling the prefix.
	for key, hash := range map[string]string{KeySpec: config[KeySpec], KeyInPlace: config[keyHot]} {
		if hash != "" {
			converted[key] = Format0Hash + strings.TrimPrefix(hash, Format0Hash)
		}
	}

	convertJSONTag(converted, KeyUpstreams, convertUpstreams)
	convertJSONTag(converted, KeyLoading, convertUpstreams)
	convertJSONTag(converted, KeySuspension, func(held map[string]any) { convertSuspension(held, config) })

	// Format 0 named the upstreams (the Apps that this App depends on) inside the tag KeyBinding. They now have their own tag.
	var binding struct{ Upstreams map[string]string }
	if json.Unmarshal([]byte(config[KeyBinding]), &binding) == nil && len(binding.Upstreams) > 0 {
		converted[KeyUses] = UsesTag(binding.Upstreams)
	}
	return converted
}

// convertJSONTag decodes the JSON in config[key], lets change modify the value, and stores the result. It leaves invalid JSON untouched.
func convertJSONTag[T any](config map[string]string, key string, change func(T)) {
	var value T
	if json.Unmarshal([]byte(config[key]), &value) != nil {
		return
	}
	change(value)
	if text, err := json.Marshal(value); err == nil {
		config[key] = string(text)
	}
}

// convertUpstreams renames the format 0 fields in the value of KeyUpstreams or KeyLoading, which list the replicas of the Apps that an instance
// depends on. It also accepts a value in the current format, because applying such an upstream App rewrites this tag on the instances that use it,
// without converting their other tags.
func convertUpstreams(upstreams map[string]map[string]any) {
	for _, upstream := range upstreams {
		renameField(upstream, "members", "replicas")
		replicas, _ := upstream["replicas"].([]any)
		for _, replica := range replicas {
			fields, _ := replica.(map[string]any)
			renameField(fields, "member", "replica")
		}
	}
}

// convertSuspension converts the value of KeySuspension. An update suspends an old instance by stopping it and taking away some of its settings, and this tag
// saves them for a rollback. Format 0 saved only boot.autostart of the configuration, and left the MAC addresses on the instance. They are added to the saved
// settings, because continuing that update now changes them.
func convertSuspension(held map[string]any, config map[string]string) {
	autostart, ok := held["autostart"]
	if !ok {
		return
	}

	saved := map[string]any{"boot.autostart": autostart}
	for key, value := range config {
		if strings.HasPrefix(key, "volatile.") && strings.HasSuffix(key, ".hwaddr") {
			saved[key] = value
		}
	}
	held["config"] = saved
	delete(held, "autostart")
}

func renameField(fields map[string]any, from, to string) {
	if value, ok := fields[from]; ok {
		fields[to] = value
		delete(fields, from)
	}
}
