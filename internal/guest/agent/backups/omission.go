package backups

import (
	"regexp"
	"strings"
)

// This file recognizes the errors of `restic restore` that concern only a file's metadata, and not its contents. Such errors are expected, because
// the agent runs in an unprivileged container, which can back up metadata that it is not allowed to set.

// omission is a piece of metadata that a restore could not set on a file.
type omission struct {
	file        string
	description string // a description for the user, such as "its owner"
	attribute   string // the name of the extended attribute; empty for other metadata
}

func (o omission) String() string { return o.file + ": " + o.description }

// permanentErrorSuffix matches the end of the message of a system call that Linux or the file system would reject again on a retry.
const permanentErrorSuffix = `: (operation not permitted|permission denied|invalid argument|operation not supported|value too large for defined data type|` +
	`argument list too long|numerical result out of range)$`

// These patterns match the messages of restic 0.17 and 0.18.
var (
	// refusedAttribute captures the name of the attribute. It also accepts "no space left", which ext4 reports for an attribute that is larger than a
	// block.
	refusedAttribute = regexp.MustCompile(`(?s)^xattr\.L?(?:Set|Remove) .* ([a-z0-9]+\.[^/]*)(?:` + permanentErrorSuffix + `|: no space left on device$)`)

	// refusedMetadata is keyed by the value for omission.description.
	refusedMetadata = map[string]*regexp.Regexp{
		"the device or pipe itself": regexp.MustCompile(`(?s)^mknod .*` + permanentErrorSuffix),
		"its owner":                 regexp.MustCompile(`(?s)^lchown .*` + permanentErrorSuffix),
		"its mode":                  regexp.MustCompile(`(?s)^chmod .*` + permanentErrorSuffix),
		"its times":                 regexp.MustCompile(`(?s)^failed to restore timestamp .*` + permanentErrorSuffix),
	}
)

// parseOmission converts a restic error message about a file into an omission. It returns false if the error may concern the file's contents.
func parseOmission(file, message string) (omission, bool) {
	if found := refusedAttribute.FindStringSubmatch(message); found != nil {
		return omission{file: file, description: "the attribute " + found[1], attribute: found[1]}, true
	}
	for what, pattern := range refusedMetadata {
		if pattern.MatchString(message) {
			return omission{file: file, description: what}, true
		}
	}
	return omission{}, false
}

// nextExcludedAttribute returns the extended attribute that the next pass of a restore should exclude, or "" if there is none. It picks the
// alphabetically first one, which puts security.* before the ACLs (system.*): Linux rejects the former for every file, but an ACL only for some.
func nextExcludedAttribute(all []omission) (first string) {
	for _, o := range all {
		// Never exclude the capabilities: each pass sets the owners again, which clears the capabilities of all files.
		if o.attribute == "" || o.attribute == "security.capability" {
			continue
		}
		if first == "" || strings.Compare(o.attribute, first) < 0 {
			first = o.attribute
		}
	}
	return first
}
