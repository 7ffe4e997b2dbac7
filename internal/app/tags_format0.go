package app

import (
	"cmp"
	"encoding/json"
	"maps"
)

// This file is the only code that reads tags in format 0, the first version of the stored data. InCurrentFormat converts them in memory, so that all
// other code sees the current format.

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
	converted[KeyFormat] = FormatTag
	converted[KeyReplica] = cmp.Or(config[KeyReplica], config[keyMember])
	if hash := config[keyHot]; hash != "" {
		converted[KeyInPlace] = hash
	}

	convertJSONTag(converted, KeyUpstreams, convertUpstreams)
	convertJSONTag(converted, KeyLoading, convertUpstreams)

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

func renameField(fields map[string]any, from, to string) {
	if value, ok := fields[from]; ok {
		fields[to] = value
		delete(fields, from)
	}
}
