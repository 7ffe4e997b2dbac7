package restore

import (
	"cmp"
	"fmt"
	"path"
	"strings"
)

var reasons = map[Reason]string{
	Update:      "before an update",
	SameImage:   "before a change that kept the images",
	Return:      "before a return to another restore point",
	Interrupted: "before the rollback of an interrupted apply",
	Found:       "before a start on existing data",
	Failed:      "before the rollback of a failed update",
	Backup:      "from a backup",
}

// Why says why the restore point was taken.
func (p Point) Why() string { return cmp.Or(reasons[p.Reason], string(p.Reason)) }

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

// Release returns the version of the App, or else the end of the name of its image.
func (a App) Release() string { return releaseOf(a.Version, a.Image) }

func (a App) describe() string {
	then := a.Release()
	next := ""
	if a.Next != nil {
		next = releaseOf(a.Next.Version, a.Next.Image)
	}

	if ambiguous := a.Version == "" || then == next; ambiguous && a.Digest != "" {
		then += fmt.Sprintf("@%.19s", a.Digest)
	}
	switch {
	case a.Next == nil:
		return then
	case next == a.Release():
		return then + " (then another build)"
	}
	return then + " (then " + next + ")"
}

// releaseOf returns a version, or else the end of the name of its image.
func releaseOf(version, image string) string {
	if version == "" && image != "" {
		return path.Base(image)
	}
	return cmp.Or(version, "unknown")
}
