package app

import (
	"errors"
	"fmt"
	"strconv"
)

// Format is the version of the data that this provider stores: Terraform state, private state, tags, hashes, snapshot names and locks. RELEASING.md
// explains when to increase it.
const Format = 1

// KeyFormat is the tag that records in which Format an instance, a volume, a network forward or a lock was stored.
const KeyFormat = TagPrefix + "format"

// FormatTag is the value of KeyFormat on everything that this provider creates.
var FormatTag = strconv.Itoa(Format)

// ErrNewerFormat means that a newer provider has stored something that this provider could misread.
var ErrNewerFormat = errors.New("provider is too old")

// CheckFormat returns an error that wraps ErrNewerFormat if format is newer than this provider's. object names the stored object in the message, such
// as "volume db-data".
func CheckFormat(object string, format int) error {
	if format <= Format {
		return nil
	}
	return fmt.Errorf("%w: a newer provider has stored %s in format %d, but this provider reads only formats up to %d. "+
		"Upgrade the provider, then run `terraform init -upgrade`", ErrNewerFormat, object, format, Format)
}

// CheckFormatTag is like CheckFormat, but reads the format from the object's tag KeyFormat.
func CheckFormatTag(object string, config map[string]string) error {
	format, _ := strconv.Atoi(config[KeyFormat]) // formats 0 and 1 may lack the tag, and InvalidTags reports a value that is not a number
	return CheckFormat(object, format)
}
