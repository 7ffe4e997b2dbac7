package app

import (
	"errors"
	"fmt"
	"strconv"
)

// Format is the version of what this provider stores: state, private state, tags, hashes, snapshot names and locks. RELEASING.md says when
// to increase it.
const Format = 1

// KeyFormat is the tag with the Format of an instance, a volume, a network forward or a lock.
const KeyFormat = TagPrefix + "format"

// FormatTag is the value of KeyFormat on everything that this provider creates.
var FormatTag = strconv.Itoa(Format)

// ErrNewerFormat means that a newer provider has stored something that this provider could misread.
var ErrNewerFormat = errors.New("provider is too old")

// CheckFormat returns ErrNewerFormat if this provider doesn't know the format. what names the stored object, such as "volume db-data".
func CheckFormat(what string, format int) error {
	if format <= Format {
		return nil
	}
	return fmt.Errorf("%w: a newer provider has stored %s in format %d, but this provider reads only formats up to %d. "+
		"Upgrade the provider, then run `terraform init -upgrade`", ErrNewerFormat, what, format, Format)
}

// CheckFormatTag is like CheckFormat, for an object with tags.
func CheckFormatTag(what string, config map[string]string) error {
	format, _ := strconv.Atoi(config[KeyFormat]) // formats 0 and 1 may lack the tag, and InvalidTags reports other texts
	return CheckFormat(what, format)
}
