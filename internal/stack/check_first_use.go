package stack

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file refuses the first use of a volume if only the user can know where its data belongs. A volume that is in use already, or that gets its data
// from a backup, needs no answer.

// checkFirstUses returns an error for the first volume that needs the user's decision.
func (f facts) checkFirstUses(wants []plan.Request) error {
	if f.change.RestoresBackup || f.change.isRestoredFromBackup || len(f.imageErrors) > 0 {
		return nil
	}
	for _, want := range slices.DeleteFunc(slices.Clone(wants), isRemovedOrStopped) {
		if err := cmp.Or(f.checkHomeFolders(want), f.checkSharedVolumes(want)); err != nil {
			return err
		}
	}
	return nil
}

// checkHomeFolders refuses a path that begins with ~. Docker mounts a folder in its user's home, but the provider doesn't know that user.
func (f facts) checkHomeFolders(want plan.Request) error {
	service := want.App.Config[app.KeyService]
	for _, v := range want.App.Volumes {
		if v.Common == nil {
			continue
		}
		key := f.composeKeys[v.Common.Name()]
		folder := f.builder.userVolumeName(key)
		_, exists := f.deployed.findVolume(v.Common.Name())
		isDecided := f.builder.VolumeSettings[key].ImportFrom != "" || slices.Contains(f.builder.Overrides[service].StartEmpty, v.Path)
		if strings.HasPrefix(folder, "~") && !exists && !isDecided {
			absolute := "/home/USER" + strings.TrimPrefix(folder, "~")
			return refuse("service %s mounts %s, but the provider doesn't know whose home folder that is, so the service would start without its "+
				"files. To mount the folder of the server, write %s in the Compose file. Or copy it into a volume, or start with an empty one:\n\n"+
				"  volumes = { %[2]q = { import_from = %[3]q } }\n  overrides = { %[1]q = { start_empty = [%[4]q] } }", service, folder, absolute, v.Path)
		}
	}
	return nil
}

// checkSharedVolumes refuses a volume that would go to shared storage only because nothing pins it. The provider can't know whether its software
// keeps a database there.
func (f facts) checkSharedVolumes(want plan.Request) error {
	service, last := want.App.Config[app.KeyService], f.lastSharedFolders()
	for _, v := range want.App.Container.Options.SharedVolumes {
		key := f.builder.keyOfShared(v)
		isDecided := f.builder.VolumeSettings[key].SharedReason != "" || f.builder.Input.WhyShareSafe(service, key) != ""
		if !isDecided && last[v.Key()] == "" {
			return refuse("service %s would keep the volume %s in shared storage, where no rollback restores it, and where a database such as SQLite "+
				"is not safe. Choose one of these lines, with your own reason:\n\n  volumes = { %[2]q = { local = \"it has a database\" } }\n"+
				"  volumes = { %[2]q = { shared = \"it has only plain files\" } }", service, f.builder.userVolumeName(key))
		}
	}
	return nil
}
