package recovery

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// isAdopted reports whether the volume has taken the place of a server folder through the argument adopt_folders.
func (desired desiredVolume) isAdopted() bool {
	stackVolume := desired.Common // nil if the volume belongs to a single App
	return stackVolume != nil && stackVolume.Folder != ""
}

// describeAdoptedSince returns text to append to a warning that a running group goes back to a backup (the argument restore_point). It has a sentence
// for each volume that was still a server folder when the backup was made. Such a volume keeps its current data, because restore_point never restores
// folders.
func (j *Job) describeAdoptedSince(opened *openedBackup) (text string) {
	for _, desired := range j.desiredVolumes() {
		if desired.isAdopted() && !slices.ContainsFunc(opened.Volumes, func(v backup.Volume) bool { return desired.matches(v.Identity) }) {
			text += fmt.Sprintf(". The volume %s is not part of the backup, and keeps its present data", desired.name)
		}
	}
	return text
}
