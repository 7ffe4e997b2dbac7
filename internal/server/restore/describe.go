package restore

import (
	"cmp"
	"fmt"
	"path"
	"strings"
)

var reasonPhrases = map[Reason]string{
	Update:      "before an update",
	SameImage:   "before a change that kept the images",
	Return:      "before a return to another restore point",
	Interrupted: "before the rollback of an interrupted apply",
	Found:       "before a start on existing data",
	Failed:      "before the rollback of a failed update",
	Backup:      "from a backup",
}

// Why returns a phrase for the user that explains why the restore point was taken.
func (p Point) Why() string { return cmp.Or(reasonPhrases[p.Reason], string(p.Reason)) }

// Describe returns the time of the restore point, why it was taken, and the versions that have written its data.
func (p Point) Describe() string {
	var versions []string
	for _, a := range p.Apps {
		versions = append(versions, strings.TrimPrefix(a.Name, p.Owner+"-")+" "+a.describe())
	}
	if len(versions) == 0 {
		return p.When() + ", " + p.Why()
	}
	return fmt.Sprintf("%s, %s: %s", p.When(), p.Why(), strings.Join(versions, ", "))
}

// Release returns the App's version, or if that is unknown, the last path element of its image name.
func (a App) Release() string { return releaseOf(a.Version, a.Image) }

// describe returns the App's release at the restore point, followed by the release that it was updated to, such as "1.2 (then 1.3)". It adds the
// start of the image digest if the release alone doesn't identify the build.
func (a App) describe() string {
	text := a.Release()
	next := ""
	if a.Next != nil {
		next = releaseOf(a.Next.Version, a.Next.Image)
	}

	if ambiguous := a.Version == "" || text == next; ambiguous && a.Digest != "" {
		text += fmt.Sprintf("@%.19s", a.Digest) // "sha256:" and 12 digits
	}
	switch {
	case a.Next == nil:
		return text
	case next == a.Release():
		return text + " (then another build)"
	}
	return text + " (then " + next + ")"
}

// releaseOf returns version, or if that is empty, the last path element of image.
func releaseOf(version, image string) string {
	if version == "" && image != "" {
		return path.Base(image)
	}
	return cmp.Or(version, "unknown")
}
