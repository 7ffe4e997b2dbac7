package restore

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file builds and parses the names of restore points. The form of a name determines how long the restore point is kept.

// updatePointName returns the name of the restore point that is taken before an update, such as "wiki-g3-2.4.1".
func updatePointName(owner string, generation int, version string) string {
	return shortenName(app.WithGeneration(owner, generation) + "-" + invalidNameChars.ReplaceAllString(version, "-"))
}

// nameBeforeReplacing returns the name of the restore point that is taken before the instance old of a single replica is replaced.
func nameBeforeReplacing(old *inventory.Instance) string {
	return updatePointName(old.Tags.App, old.Tags.Generation, old.Tags.Version)
}

// invalidNameChars matches characters that a storage driver may not allow in the name of a snapshot.
var invalidNameChars = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// shortenName cuts a name to the length that Incus accepts, and makes it end with a letter or a digit, as Incus requires. The App's name and its
// generation always fit.
func shortenName(name string) string {
	return strings.TrimRight(name[:min(len(name), volume.MaxName)], "._-")
}

// updateNameSuffix matches the part of an updatePointName that follows the owner, and captures the generation and the version.
var updateNameSuffix = regexp.MustCompile(`^-g([0-9]{1,9})(?:-(.*))?$`)

// parseUpdateName extracts the generation and the version from a name that updatePointName has built for owner. It reports false for all other names.
func parseUpdateName(owner, name string) (generation int, version string, ok bool) {
	rest, ours := strings.CutPrefix(name, owner)
	m := updateNameSuffix.FindStringSubmatch(rest)
	if !ours || m == nil {
		return 0, "", false
	}
	generation, _ = strconv.Atoi(m[1])
	return generation, m[2], true
}

// timestampedName returns a name of the form "<owner>-<word>-<date>-<time>". Restore points with such names don't count towards keep_snapshots.
func timestampedName(owner, word string, at time.Time) string {
	suffix := "-" + word + "-" + at.UTC().Format(nameTimeLayout)
	return owner[:min(len(owner), volume.MaxName-len(suffix))] + suffix
}

const (
	nameTimeLayout = "20060102-150405"
	foundWord      = "-found-"             // in the name of a restore point of the data that a replica's first instance finds in its volumes
	momentPrefix   = "homelab-ops-moment-" // begins the name of the snapshots from which running Apps are cloned, for example for a backup
)

// isTemporary reports whether the named snapshot is needed only by the apply or backup that has taken it. Besides the two kinds above, that applies
// to the snapshot for moving a volume (volume.BaseSnapshot).
func isTemporary(owner, name string) bool {
	return strings.HasPrefix(name, owner+foundWord) || name == volume.BaseSnapshot || strings.HasPrefix(name, momentPrefix)
}

// matchesName reports whether the stored name of a snapshot corresponds to name. Earlier releases stored names that are too long for Incus 6.16 and
// later, so the shortened form matches too.
func matchesName(stored, name string) bool { return stored == name || shortenName(stored) == name }
