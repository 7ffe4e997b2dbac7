package recovery

import (
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func (w wanted) isAdopted() bool { return w.Common != nil && w.Common.Folder != "" }

// adoptedAfter has a sentence for each volume that was still a folder at the time of a backup. A return changes no folder.
func (j *Job) adoptedAfter(f *found) (text string) {
	for _, w := range j.wanted() {
		if w.isAdopted() && !slices.ContainsFunc(f.Volumes, func(v backup.Volume) bool { return w.is(v.Identity) }) {
			text += fmt.Sprintf(". The volume %s is not part of the backup, and keeps its present data", w.name)
		}
	}
	return text
}
