package app

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"
)

// This file has the names of format 0, and is the only code that reads its tags.

// DeprecatedReplicaVariable is the former name of the variable HOMELABOPS_REPLICA. Instances get both.
const DeprecatedReplicaVariable = "HOMELABOPS_MEMBER"

// Format0Hash is the prefix that marks a hash of format 0 in the present format. Such a hash can't be converted without the configuration.
const Format0Hash = "0:"

const (
	keyMember       = TagPrefix + "member"
	keyHot          = TagPrefix + "hot"
	keyHealthySince = TagPrefix + "healthy-since"
)

// IsFormat0 reports whether the tags of an instance or a volume are in format 0.
func IsFormat0(config map[string]string) bool {
	return !isCount(config[KeyFormat]) && config[KeyInPlace] == "" && (config[keyMember] != "" || config[keyHot] != "")
}

// Current returns the configuration of an instance or a volume with its tags in the present format. It never changes config, and returns it
// if there is nothing to convert. A tag that can't be parsed is kept, so that its reader reports it.
func Current(config map[string]string) map[string]string {
	if !IsFormat0(config) {
		return config
	}
	now := maps.Clone(config)
	for _, key := range []string{keyMember, keyHot, keyHealthySince} {
		delete(now, key)
	}
	now[KeyFormat], now[KeyReplica] = FormatTag, cmp.Or(config[KeyReplica], config[keyMember])
	for key, hash := range map[string]string{KeySpec: config[KeySpec], KeyInPlace: config[keyHot]} {
		if hash != "" {
			now[key] = Format0Hash + strings.TrimPrefix(hash, Format0Hash)
		}
	}
	convert(now, KeyUpstreams, upstreamsOfFormat0)
	convert(now, KeyLoading, upstreamsOfFormat0)
	convert(now, KeyHeld, func(held map[string]any) { suspensionOfFormat0(held, config) })
	var binding struct{ Upstreams map[string]string }
	if json.Unmarshal([]byte(config[KeyBinding]), &binding) == nil && len(binding.Upstreams) > 0 {
		now[KeyUses] = UsesTag(binding.Upstreams)
	}
	return now
}

// convert applies change to a tag that contains JSON.
func convert[T any](config map[string]string, key string, change func(T)) {
	var value T
	if json.Unmarshal([]byte(config[key]), &value) != nil {
		return
	}
	change(value)
	if text, err := json.Marshal(value); err == nil {
		config[key] = string(text)
	}
}

// upstreamsOfFormat0 also accepts the present format, because the apply of an upstream writes this tag without converting the other tags.
func upstreamsOfFormat0(upstreams map[string]map[string]any) {
	for _, upstream := range upstreams {
		rename(upstream, "members", "replicas")
		replicas, _ := upstream["replicas"].([]any)
		for _, replica := range replicas {
			fields, _ := replica.(map[string]any)
			rename(fields, "member", "replica")
		}
	}
}

// suspensionOfFormat0 also saves the MAC addresses. Format 0 left them on the suspended instance, but a resumed update changes them.
func suspensionOfFormat0(held map[string]any, config map[string]string) {
	autostart, there := held["autostart"]
	if !there {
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

func rename(fields map[string]any, from, to string) {
	if value, there := fields[from]; there {
		fields[to] = value
		delete(fields, from)
	}
}
