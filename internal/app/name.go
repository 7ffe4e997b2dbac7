package app

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// MaxInstanceName is the maximum length of an Incus instance name, which must be a DNS label (RFC 1123).
const MaxInstanceName = 63

// generationRoom is the length reserved for the suffix "-g<generation>". Six digits allow an update every minute for a year.
const generationRoom = len("-g") + 6

// ordinalRoom is reserved for "-<ordinal>", so that instance names still fit after the App is scaled up.
const ordinalRoom = len("-999")

var namePattern = regexp.MustCompile(`^[a-z]([a-z0-9-]*[a-z0-9])?$`)

// CheckName returns an error if name is not a valid App name. It must remain a valid host name with a suffix such as "-0-g1".
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("%q is not a valid name: use lower-case letters, digits and dashes, begin with a letter and do not end with a dash", name)
	}
	if room := MaxInstanceName - ordinalRoom - generationRoom; len(name) > room {
		return fmt.Errorf("name %q has %d characters: use at most %d", name, len(name), room)
	}
	return nil
}

// CheckReplicaNames returns an error if a node's name makes an instance name too long.
func CheckReplicaNames(name string, replicas []Replica) error {
	for _, m := range replicas {
		room := MaxInstanceName - generationRoom - 1 - len(hostLabel(m.Key))
		switch {
		case room < 1:
			return fmt.Errorf("node name %q is too long: instance names include it and are limited to %d characters. Remove this node from `nodes`", m.Key, MaxInstanceName)
		case len(name) > room:
			return fmt.Errorf("name %q is too long: instance names also contain the name of node %q, so use at most %d characters",
				name, m.Key, room)
		}
	}
	return nil
}

// CheckLabels returns an error if a node name has no letters or digits, or if two nodes, such as "a.b" and "a-b", would produce the
// same instance name. It skips replicas whose node is not known yet (empty key).
func CheckLabels(replicas []Replica) error {
	seen := map[string]string{}
	for _, m := range replicas {
		label := hostLabel(m.Key)
		other, twice := seen[label]
		switch {
		case m.Key == "":
			continue
		case label == "":
			return fmt.Errorf("the name of node %q has no letters or digits, so it can't be part of an instance name", m.Key)
		case twice && other != m.Key:
			return fmt.Errorf("nodes %q and %q both become %q in instance names: an App can only have a replica on one of them", other, m.Key, label)
		}
		seen[label] = m.Key
	}
	return nil
}

// StableName returns an instance name without a generation: <app>-<key>, or just <app> if the App has a single replica.
func StableName(app string, single bool, key string) string {
	if single {
		return app
	}
	return app + "-" + hostLabel(key)
}

// WithGeneration adds a generation to a name ("db" becomes "db-g1"), so that the old and the new instance can exist at the same time.
// Instances that keep their name across updates have the suffix only during an update.
func WithGeneration(stable string, generation int) string {
	return fmt.Sprintf("%s-g%d", stable, generation)
}

// InstanceName returns an instance name with a generation: <app>-<key>-g<gen>, or <app>-g<gen> if the App has a single replica.
func InstanceName(app string, single bool, key string, generation int) string {
	return WithGeneration(StableName(app, single, key), generation)
}

var generationPattern = regexp.MustCompile(`-g[0-9]+$`)

// MayBeInstance reports whether an instance name could belong to the App, that is, whether it has the form <app>[-<ordinal or
// node>][-on-<node>][-g<generation>].
func MayBeInstance(app, instance string, nodes []string) bool {
	rest, ok := strings.CutPrefix(instance, app)
	rest = generationPattern.ReplaceAllString(rest, "")
	for _, node := range nodes {
		rest = strings.TrimSuffix(rest, SubstituteName("", node))
	}
	if rest == "" {
		return ok
	}
	key, dash := strings.CutPrefix(rest, "-")
	if !ok || !dash {
		return false
	}
	if _, err := strconv.Atoi(key); err == nil {
		return true
	}
	return slices.ContainsFunc(nodes, func(node string) bool { return hostLabel(node) == key })
}

var notLabel = regexp.MustCompile(`[^A-Za-z0-9]+`)

// hostLabel converts a node name to a DNS label: "node1.lan" becomes "node1-lan".
func hostLabel(key string) string { return strings.Trim(notLabel.ReplaceAllString(key, "-"), "-") }

// BridgePrefix begins the names of the bridges that the provider creates.
const BridgePrefix = "hl-"
