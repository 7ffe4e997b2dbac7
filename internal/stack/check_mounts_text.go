package stack

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/dataloss"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
)

// This file turns the verdicts of package dataloss about changed mounts (see check_mounts.go) into warnings and errors. Most of the code builds the
// instructions that tell the user how to keep the data.
//
// A remount is a path in a container (mountPath) whose storage changes. Its locations from and to are each a path (folder) in a volume, on a network share
// or on the server, and storageName is the Incus name of that volume. volume.Common is set for a volume that the stack manages, and has its owner and key.
// Shared storage is storage that all nodes can reach, in which each volume is a folder.

// recordVerdict records the warning for a verdict, if there is one. For dataloss.CheckInApply, it also records the folder in which the apply must find files.
func (c mountChecker) recordVerdict(verdict dataloss.Verdict, m remount) {
	const becomes = "in service %s, %s becomes %s, and has the data of %s now. "
	const copyFirst = becomes + "Copy that data there before the apply, while the service is stopped."
	warnings := &c.findings.warnings
	mustHaveFiles := func(folder string, name any, steps string) deploy.Folder {
		refusal := m.refusal(fmt.Sprintf("has the data of %s now, but %s has no files", m.from, name), steps)
		return deploy.Folder{Path: folder, Refusal: fmt.Errorf("service %q: %w", m.service, refusal)}
	}

	switch {
	case verdict == dataloss.WarnFolderLeft:
		warnings.Addf("Folder is no longer mounted", "in service %s, %s becomes %s, which doesn't get the files of %s.", m.service, m.mountPath, m.to, m.from)
	case verdict == dataloss.WarnOtherFiles:
		warnings.Addf(app.NotInVolumeTitle, "in service %s, %s gets the files that %s has now, and no longer those of %s. "+
			"If it is not a current copy, copy the data first.", m.service, m.mountPath, m.to, m.from)
	case verdict == dataloss.WarnToCopy:
		warnings.Addf(app.NotInFolderTitle, copyFirst, m.service, m.mountPath, m.to, m.from)
	case verdict == dataloss.CheckInApply && m.to.inSharedStorage:
		steps := c.facts.stepsToShare(m)
		warnings.Addf(app.NotInFolderTitle, becomes+"The apply refuses a folder that is empty, foreign, or one that the stack has left, "+
			"but can't tell how old a copy is. Before it, %s.",
			m.service, m.mountPath, m.to.sharedPath(), m.from, steps)
		c.findings.sharedFoldersToVerify = append(c.findings.sharedFoldersToVerify, mustHaveFiles(m.to.sharedPath(), m.to.sharedPath(), steps))
	case verdict == dataloss.CheckInApply:
		warnings.Addf(app.NotInFolderTitle, copyFirst+" The apply refuses an empty folder.", m.service, m.mountPath, m.to, m.from)
		c.findings.foldersToVerify = append(c.findings.foldersToVerify,
			mustHaveFiles(m.to.folder, m.to, "stop the service, copy the data there, and apply again"))
	}
}

// refusalOf returns the error for a verdict that rejects the remount, or nil for any other verdict. oldFile is an example of the data that is at risk.
func (f facts) refusalOf(verdict dataloss.Verdict, m remount, oldFile string) error {
	switch {
	case verdict == dataloss.RefuseEmpty && m.from.inStackVolume():
		return f.emptiedError(m, oldFile, f.stepsToKeep(m))
	case verdict == dataloss.RefuseEmpty:
		return m.refusal("would be empty, but has the data of "+m.from.String()+" now", f.importSteps(m))
	case verdict == dataloss.RefuseOutdated:
		return f.outdatedError(m)
	case verdict == dataloss.RefuseMisplaced:
		arrives := path.Join(f.storageOf(m.to.volume).ImportFrom, m.to.folder)
		return m.refusal(fmt.Sprintf("would get %s, but has %s now", arrives, m.from.folder), f.importSteps(m))
	case verdict == dataloss.RefuseDropped:
		return f.droppedError(m, oldFile)
	}
	return nil
}

// outdatedError returns the error for a new mount that holds older data than the current mount.
func (f facts) outdatedError(m remount) error {
	if !m.to.inSharedStorage {
		stored := f.deployed.volumes[m.to.storageName()]
		return m.refusal(fmt.Sprintf("would get the earlier data of volume %s, but has the data of %s now", stored.Name, m.from),
			fmt.Sprintf("run `incus storage volume rename %s %s old-%[2]s`, and fill the new volume with import_from", stored.Pool, stored.Name))
	}

	// The stack returns to a folder in shared storage that it has left earlier. The tag keyLeftShared on the local volume records that.
	local := f.deployed.volumes[m.from.storageName()]
	return m.refusal(fmt.Sprintf("would get the earlier data of %s, but has the data of %s now", m.to.sharedPath(), m.from),
		fmt.Sprintf("move that folder away, run `incus storage volume unset --project %s %s %s %s`, and %s",
			f.builder.Network.Project, local.Pool, local.Name, keyLeftShared, f.stepsToShare(m)))
}

// droppedError returns the error for a path with data that the old image declares as a VOLUME and the new image does not.
func (f facts) droppedError(m remount, oldFile string) error {
	if m.from.inSharedStorage {
		return m.refusal("is no VOLUME of the new image, but has the data of "+m.from.sharedPath(),
			fmt.Sprintf("mount a volume with the key %s where the new image has its data", path.Base(m.from.sharedPath())))
	}
	if f.builder.isInReplicaVolume(m.from) {
		return f.emptiedError(m, oldFile, "keep the previous image, because the new one has no VOLUME there")
	}
	return f.emptiedError(m, oldFile, stepsToNameVolume(m))
}

// refusal returns an error that states the problem with the mount, the steps to keep the data, and how to start without the data.
func (m remount) refusal(problem, steps string) error {
	return fmt.Errorf("%w: %s %s. To keep using the data, %s. To start without it, set overrides = { %q = { start_empty = [%[2]q] } }; the data is kept",
		inventory.ErrRefused, m.mountPath, problem, steps, m.service)
}

// emptiedError returns the error for a mount that would be empty although its current volume contains files. oldFile is one of those files.
func (f facts) emptiedError(m remount, oldFile, steps string) error {
	data := fmt.Sprintf("%s in %s", oldFile, m.from)
	// start_empty applies to all replicas of the service, so the user has to know about the data of each one.
	if others := f.deployed.otherReplicasVolumes(m.from.storageName()); len(others) > 0 {
		data += ". This also concerns the other replicas, whose data is in " + inventory.Joined(others)
	}

	return fmt.Errorf("%w: %s would be empty, but has data now, such as %s. To keep using the data, %s. "+
		"To start without it, set overrides = { %q = { start_empty = [%[2]q] } }; the old volume is kept",
		inventory.ErrRefused, m.mountPath, data, steps, m.service)
}

// stepsToKeep returns the instructions for getting the data of the old volume into the new mount.
func (f facts) stepsToKeep(m remount) string {
	areWholeVolumes := m.from.folder == "/" && m.to.folder == "/" // both mounts show a whole volume, not a subpath
	switch {
	case m.from.volume.IsFile(), m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `homelabops cp`"
	case areWholeVolumes && (f.builder.isInReplicaVolume(m.from) || f.builder.isInReplicaVolume(m.to)):
		return f.stepsToCopyVolume(m)
	case areWholeVolumes:
		return stepsToNameVolume(m)
	case m.from.storageName() != m.to.storageName():
		return fmt.Sprintf("first mount %s at another path, copy the files there inside the running service, and then apply this change", m.to)
	}
	return "undo this change, move the files inside the running service to where the new mount expects them, and apply again"
}

// stepsToNameVolume returns the instructions for keeping the old volume by referring to its name in the Compose file.
func stepsToNameVolume(m remount) string {
	old := m.from.volume.Common
	return fmt.Sprintf("mount a named volume at %s, and give it `name: %s_%s` in the Compose file", m.mountPath, old.Owner, old.Key)
}

// stepsToCopyVolume returns the instructions for copying a per-replica volume to a volume of the whole stack, or the reverse.
func (f facts) stepsToCopyVolume(m remount) string {
	from, _ := f.deployed.findVolume(m.from.storageName())
	to := m.to.volume.Common
	// The copy needs the tags of its new owner, which is the stack or a replica. An empty value removes a tag.
	tags := map[string]string{app.KeyStack: to.Owner, app.KeyVolume: to.Key, app.KeyApp: "", app.KeyReplica: ""}
	if f.builder.isInReplicaVolume(m.to) {
		tags = map[string]string{app.KeyStack: "", app.KeyVolume: m.to.volume.Name, app.KeyApp: to.Owner, app.KeyReplica: m.replica}
	}
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		pairs = append(pairs, key+"="+tags[key])
	}

	target, copyTarget := "", ""
	if from.Node != "" && f.builder.OnCluster() {
		target = " --target " + from.Node
		copyTarget = target + " --destination-target " + from.Node
	}
	first := ""
	if _, exists := f.deployed.findVolume(to.Name()); exists {
		first = "delete the empty volume " + to.Name() + ", "
	}
	return fmt.Sprintf("undo the change of the replicas or the name. With several replicas, each has its own volume for a VOLUME of the image. "+
		"To copy the data instead, stop the service, %srun `incus storage volume copy %s/%s %[2]s/%[4]s --volume-only%[5]s` and "+
		"`incus storage volume set %[2]s %[4]s %[6]s%[7]s`, and apply again",
		first, from.Pool, from.Name, to.Name(), copyTarget, strings.Join(pairs, " "), target)
}

// importSteps returns the instructions for importing the data of a server folder or a network share into the new volume.
func (f facts) importSteps(m remount) string {
	key := f.composeKeys[m.to.storageName()]
	// source is the server folder to import as the volume's root, so that the old folder ends up at the subpath that the new mount uses.
	source, hasSuffix := strings.CutSuffix(m.from.folder, strings.TrimSuffix(m.to.folder, "/"))
	stored, exists := f.deployed.volumes[m.to.storageName()]
	switch {
	case m.to.volume.IsFile():
		return "copy the file from the running service to its new place beside the Compose file, with `homelabops cp`"
	case !m.from.isServerFolder():
		return "stop the service, pack that data into a tar file, and set import_from in `volumes` to that file"
	case !hasSuffix, source == "", exists && !f.deployed.isUnfinishedImport(stored): // no source fits the subpath, or the volume already has data
		return fmt.Sprintf("mount a new volume at %s, and set its import_from in `volumes` to %q", m.mountPath, m.from.folder)
	}
	return fmt.Sprintf("set volumes = { %q = { import_from = %q } }. The apply then stops the stack, and copies the folder",
		f.builder.userVolumeName(key), source)
}

// stepsToShare returns the instructions for copying the data into shared storage.
func (f facts) stepsToShare(m remount) string {
	steps := "keep its clients away until the apply has ended, and copy the data there"
	// If a running instance can see the old data, suggest a command that copies the data from that instance.
	if views := f.deployed.services.viewsOf(m.from); len(views) > 0 && m.to.isServerFolder() {
		pack := shellquote.Join("incus", "exec", "--project", f.builder.Network.Project, views[0].instance, "--", "tar", "-c", "-C", views[0].path, ".")
		steps += fmt.Sprintf(", such as with `mkdir -p %s && %s | tar -x --numeric-owner -C %[1]s` on a node", shellquote.Join(m.to.folder), pack)
	}

	if key := f.composeKeys[m.from.storageName()]; f.builder.storageChoices[key].isShared {
		steps += ". Or leave it where it is, with " + f.builder.localVolumeSnippet(key)
	}
	return steps
}

// isInReplicaVolume reports whether the location is in a per-replica volume. Such a volume is owned by the service's App instead of the stack.
func (b appBuilder) isInReplicaVolume(l location) bool { return l.volume.Common.Owner != b.Input.Name }
