package backups

import (
	"regexp"
	"strings"
)

// omission is metadata that a restore could not give to a file. The agent is an unprivileged container, so it can read more than it can write.
type omission struct {
	file      string
	what      string
	attribute string // the name of an extended one
}

func (o omission) String() string { return o.file + ": " + o.what }

// refusal ends the message of a call that Linux or the file system would also refuse the next time.
const refusal = `: (operation not permitted|permission denied|invalid argument|operation not supported|value too large for defined data type|` +
	`argument list too long|numerical result out of range)$`

// These match the messages of restic 0.17 and 0.18.
var (
	// ext4 has no space for an attribute that is larger than a block.
	refusedAttribute = regexp.MustCompile(`(?s)^xattr\.L?(?:Set|Remove) .* ([a-z0-9]+\.[^/]*)(?:` + refusal + `|: no space left on device$)`)

	refusedMetadata = map[string]*regexp.Regexp{
		"the device or pipe itself": regexp.MustCompile(`(?s)^mknod .*` + refusal),
		"its owner":                 regexp.MustCompile(`(?s)^lchown .*` + refusal),
		"its mode":                  regexp.MustCompile(`(?s)^chmod .*` + refusal),
		"its times":                 regexp.MustCompile(`(?s)^failed to restore timestamp .*` + refusal),
	}
)

// omissionOf reports false if an error of restic may concern the content of a file.
func omissionOf(file, message string) (omission, bool) {
	if found := refusedAttribute.FindStringSubmatch(message); found != nil {
		return omission{file: file, what: "the attribute " + found[1], attribute: found[1]}, true
	}
	for what, pattern := range refusedMetadata {
		if pattern.MatchString(message) {
			return omission{file: file, what: what}, true
		}
	}
	return omission{}, false
}

// obstacleIn returns the attribute that the next pass of a restore leaves out; empty for none. security.* comes first, because Linux refuses
// that for each file, and an ACL only for some.
func obstacleIn(all []omission) (first string) {
	for _, o := range all {
		if o.attribute == "" || o.attribute == "security.capability" { // each pass sets the owners, which clears the capabilities of all files
			continue
		}
		if first == "" || strings.Compare(o.attribute, first) < 0 {
			first = o.attribute
		}
	}
	return first
}
