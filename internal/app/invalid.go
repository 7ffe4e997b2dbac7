package app

import (
	"cmp"
	"fmt"
	"strconv"
)

// This file detects instance tags (the provider's own configuration keys) that were edited or removed by hand, and proposes a repair for each.

// InvalidTag is an instance tag with a value that the provider can't have written.
type InvalidTag struct {
	Key, Value string
	Right      string // the value that repairs the tag; empty if the tag must be removed
}

// Explain returns a message for the user that names the tag, its value, and the command that repairs it.
func (t InvalidTag) Explain(project, instance string) string {
	command := fmt.Sprintf("incus config unset %s %s", instance, t.Key)
	if t.Right != "" {
		command = fmt.Sprintf("incus config set %s %s=%s", instance, t.Key, t.Right)
	}
	return fmt.Sprintf("%s of instance %s is %q, which the provider did not write. To repair it, run `%s --project %s`",
		t.Key, instance, t.Value, command, project)
}

// InvalidTags returns the tags of an instance that can't be parsed.
func InvalidTags(config map[string]string) []InvalidTag {
	const removeTag = ""             // as the repaired value
	config = InCurrentFormat(config) // converts the tags of older providers
	var all []InvalidTag
	check := func(key string, valid bool, repaired string) {
		if !valid {
			all = append(all, InvalidTag{key, config[key], repaired})
		}
	}

	// The instance's environment variables have a second copy of the replica and the generation.
	identity := IdentityOf(config)
	check(KeyFormat, config[KeyFormat] == "" || isNonNegativeInt(config[KeyFormat]), removeTag)
	check(KeyReplica, config[KeyReplica] != "", cmp.Or(identity.Replica, "0"))
	check(KeyGeneration, isNonNegativeInt(config[KeyGeneration]), strconv.Itoa(identity.Generation))
	// Repair an invalid phase as Active, which loses nothing. As a Candidate, the instance would be deleted, and its data would be rolled back.
	check(KeyPhase, config[KeyPhase] == string(Candidate) || config[KeyPhase] == string(Active), string(Active))
	check(KeyTerm, config[KeyTerm] == "" || isNonNegativeInt(config[KeyTerm]), removeTag) // the sequence number of the App's lock at the instance's creation
	return all
}

// isNonNegativeInt reports whether text is a non-negative integer.
func isNonNegativeInt(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && n >= 0
}

// IdentityOf reads the App, the replica and the generation from the environment variables in an instance's configuration. They are empty for an
// imported instance.
func IdentityOf(config map[string]string) Identity {
	generation, _ := strconv.Atoi(config["environment.HOMELABOPS_GENERATION"])
	replica := cmp.Or(config["environment.HOMELABOPS_REPLICA"], config["environment.HOMELABOPS_MEMBER"]) // the name in format 0
	return Identity{App: config["environment.HOMELABOPS_APP"], Replica: replica, Generation: max(generation, 0)}
}
