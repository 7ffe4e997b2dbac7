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

// nameOf returns the name of the restore point before an update, such as "wiki-g3-2.4.1".
func nameOf(owner string, generation int, version string) string {
	return shortened(app.WithGeneration(owner, generation) + "-" + notInName.ReplaceAllString(version, "-"))
}

// nameBefore returns the name of the restore point before the update of a single replica.
func nameBefore(old *inventory.Instance) string {
	return nameOf(old.Tags.App, old.Tags.Generation, old.Tags.Version)
}

// notInName matches characters that a storage driver may not allow in the name of a snapshot.
var notInName = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// shortened returns a name that Incus accepts. It must end with a letter or a digit. The App and the generation always fit.
func shortened(name string) string {
	return strings.TrimRight(name[:min(len(name), volume.MaxName)], "._-")
}

var afterOwner = regexp.MustCompile(`^-g([0-9]{1,9})(?:-(.*))?$`)

// parseName undoes nameOf. It reports false for all other names.
func parseName(owner, name string) (generation int, version string, ok bool) {
	rest, ours := strings.CutPrefix(name, owner)
	m := afterOwner.FindStringSubmatch(rest)
	if !ours || m == nil {
		return 0, "", false
	}
	generation, _ = strconv.Atoi(m[1])
	return generation, m[2], true
}

// asideName returns the name of a restore point that keep_snapshots doesn't count.
func asideName(owner, word string, at time.Time) string {
	suffix := "-" + word + "-" + at.UTC().Format(timeInName)
	return owner[:min(len(owner), volume.MaxName-len(suffix))] + suffix
}

const (
	timeInName   = "20060102-150405"
	foundWord    = "-found-"
	momentPrefix = "homelab-ops-moment-"
)

// isTemporary reports whether only the apply that has taken a snapshot needs it.
func isTemporary(owner, name string) bool {
	return strings.HasPrefix(name, owner+foundWord) || name == volume.BaseSnapshot || strings.HasPrefix(name, format0Prefix) ||
		strings.HasPrefix(name, momentPrefix)
}
