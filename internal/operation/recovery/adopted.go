package recovery

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// isAdopted reports whether the volume has taken the place of a server folder through the argument adopt_folders.
func (w desiredVolume) isAdopted() bool { return w.Common != nil && w.Common.Folder != "" }

// describeAdoptedSince returns text to append to a warning about a return to a backup. It has a sentence for each volume that was still a server folder
// when the backup was made. Such a volume keeps its current data, because a return never restores folders.
func (j *Job) describeAdoptedSince(f *openedBackup) (text string) {
	for _, w := range j.desiredVolumes() {
		if w.isAdopted() && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.matches(v.Identity) }) {
			text += fmt.Sprintf(". The volume %s is not part of the backup, and keeps its present data", w.name)
		}
	}
	return text
}
