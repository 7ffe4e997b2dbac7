package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file uploads one backup with `restic backup`. The clones of the owner's volumes are already mounted below one folder of the agent. The upload
// mounts the configured folders of the server next to them, adds the manifest, and backs up the whole tree. The manifest is a JSON file that describes
// the backup's contents, and the owner is the stack or App that is backed up.
//
// restic saves a snapshot even if it could not read some files, so an incomplete snapshot must be recognizable later. If the number of files is known in
// advance, the snapshot gets it as a restic tag, to be compared with the number that restic has read. Otherwise it gets failedTag after the failure.

// fullReadInterval is how often restic must reread all files of a volume whose clones get new inode numbers or ctimes. In between, restic
// detects changes by size and modification time alone, which misses the few programs that change a file but preserve both.
const fullReadInterval = 30 * 24 * time.Hour

// savedLine matches the line in which restic 0.17 and later print the ID of a new snapshot.
var savedLine = regexp.MustCompile(`(?m)^snapshot ([0-9a-f]+) saved$`)

// uploadJob holds the state of one upload.
type uploadJob struct {
	*Process
	workload
	folder         string // the folder that restic backs up
	manifest       backup.Manifest
	status         backup.Status     // the owner's new status, to be used if the upload succeeds
	fileCount      int               // number of files in the volumes
	hasNewInodes   bool              // cloning has given the files of a volume new inode numbers or ctimes
	excludeOptions []string          // the --exclude options for `restic backup`
	recoveredAt    time.Time         // when this server has restored the owner from a backup; zero if the agent has no record of that
	databaseLinks  map[string]string // the targets of Usage.DatabaseLinks, keyed by the paths of the links in the backup
}

// upload backs up the mounted clones and the server folders of a workload. It updates status if it succeeds, and also if restic fails but has saved
// an incomplete snapshot.
func (j *backupJob) upload(ctx context.Context, status *backup.Status) (err error) {
	p, w := j.Process, j.workload
	p.tagFailedSnapshots(ctx, status)

	u := &uploadJob{Process: p, workload: w, folder: path.Join(backup.SourceFolder, w.owner), manifest: j.manifest, status: *status}
	u.manifest.Exclude, u.manifest.ExcludeCaches = w.Exclude, w.ExcludeCaches
	u.recoveredAt = backup.Agents{j.self}.RecoveredAt(w.owner)
	u.status.LastSuccess = j.manifest.Time
	u.status.Lacks = backup.NamesOf(backup.Undecided(w.Scope, j.places))
	u.status.Folders = map[string]backup.Mounts{}

	if err := u.addVolumes(ctx); err != nil {
		return err
	}
	for _, source := range w.Folders {
		if err := u.addFolder(ctx, source, status.Folders[source]); err != nil {
			return fmt.Errorf("could not back up folder %s: %w", source, err)
		}
	}
	u.status.SavedItems = u.manifest.Items()
	u.status.Tablespaces = linksOutside(u.manifest, j.layouts, u.databaseLinks)

	savedID, err := u.runRestic(ctx, u.replayableTags(j.clonedAt))
	switch {
	case err == nil:
		u.recordLoss(ctx, savedID) // notes in the status whether the backup has lost most of its data
		*status = u.status
	case savedID != "": // restic has failed, but has saved an incomplete snapshot
		status.RecordFailure(savedID)
		if !u.fileCountIsExact() { // without a file count, only failedTag can show that the snapshot is incomplete
			status.UntaggedIDs = append(status.UntaggedIDs, savedID)
			p.tagFailedSnapshots(context.WithoutCancel(ctx), status)
		}
	}
	return err
}

// tagFailedSnapshots adds failedTag to the snapshots in status.UntaggedIDs, and removes them from that list. Snapshots that can't be tagged now stay in the
// list, and are retried before the next upload.
func (p *Process) tagFailedSnapshots(ctx context.Context, status *backup.Status) {
	if len(status.UntaggedIDs) == 0 {
		return
	}
	all, err := p.listBackups(ctx)
	if err != nil {
		return
	}

	status.UntaggedIDs = slices.DeleteFunc(slices.Clone(status.UntaggedIDs), func(id string) bool {
		if !slices.ContainsFunc(all, func(s backup.Snapshot) bool { return s.ID == id && s.Complete }) {
			return true // the snapshot is gone, or already counts as incomplete
		}
		// On an append-only server, this creates the tagged copy, and then fails to delete the original.
		_, err := p.restic(ctx, "tag", "--quiet", "--add", failedTag, id)
		return err == nil
	})
}

// addVolumes measures the mounted clones, and adds the exclusions that the user has configured for them.
func (u *uploadJob) addVolumes(ctx context.Context) error {
	for n, v := range u.manifest.Volumes {
		mountPath := path.Join(u.folder, v.Folder)
		if err := u.Machine.CheckMounted(mountPath); err != nil {
			return err
		}
		usage, err := u.Machine.Measure(ctx, mountPath)
		if err != nil {
			return err
		}

		u.fileCount += usage.Files
		u.manifest.Volumes[n].Bytes = usage.Bytes
		// If even the oldest ctime is from this backup, the clone is a real copy (in a dir pool), or Incus has changed the owner IDs of its files.
		u.hasNewInodes = u.hasNewInodes || (usage.Files > 0 && usage.OldestCtime.After(u.status.Began))
		u.addDatabaseLinks(v.Folder, usage.DatabaseLinks)
		if u.ownsVolume(v.Identity) { // the owner's exclusions don't apply to the volumes of the Apps that it depends on
			u.exclude(mountPath, u.ExcludedIn(v.Config[app.KeyVolume]))
		}
	}
	return nil
}

// addFolder mounts the server folder source, and adds it to the manifest. previous describes the file systems on which the folder had files at the
// last successful backup. If one of them is now empty or different, a disk is probably not mounted, and addFolder returns an error.
func (u *uploadJob) addFolder(ctx context.Context, source string, previous backup.Mounts) error {
	repository := u.Settings.Folder()
	if repository != "" && app.PathIsWithin(source, repository) {
		return errors.New("it belongs to the repository. Remove it from backup.folders, or choose another repository")
	}
	name := backup.FolderName(source)
	mountPath := path.Join(u.folder, name)
	if repository != "" && app.PathIsWithin(repository, source) { // don't back up the repository into itself
		u.exclude(mountPath, []string{escapePattern(strings.TrimPrefix(path.Clean(repository), source+"/"))})
	}

	const readOnly = true
	sources := backup.Sources{Scope: u.Scope, Shares: backup.SharesOf(u.services)} // needed if the folder is on a network share
	if err := u.selfHandle().MountFolder(ctx, sources, source, mountPath, readOnly); err != nil {
		return err
	}
	if err := u.Machine.CheckMounted(mountPath); err != nil {
		return err
	}

	// Find the file systems on which the folder has files now.
	current, err := u.Machine.Mounts(mountPath)
	if err != nil {
		return err
	}
	for _, subpath := range slices.Sorted(maps.Keys(current)) {
		// Leave out the snapshots of ZFS, and the downloads of unfinished restores.
		u.exclude(path.Join(mountPath, subpath), []string{".zfs", DownloadPrefix + "*"})
		hasFiles, err := u.Machine.HasFiles(ctx, path.Join(mountPath, subpath))
		if err != nil {
			return err
		}
		if !hasFiles {
			delete(current, subpath)
		}
	}

	if previous == nil && len(current) == 0 { // a new agent has no status yet, so consult the last backup
		if previous, err = u.mountsInRepository(ctx, source); err != nil {
			return err
		}
	}
	for _, subpath := range slices.Sorted(maps.Keys(previous)) {
		if current[subpath] != previous[subpath] && !u.acceptsFolders {
			return fmt.Errorf("%s had files at the last backup, but is empty or on another file system now. Mount its disk. "+
				"If you have emptied or moved it, run `incus exec --project %s %s -- backup now -accept-folders %s`",
				path.Join(source, subpath), u.Settings.Project, u.Settings.Instance, u.owner)
		}
	}

	u.exclude(mountPath, u.ExcludedIn(source))
	folder := backup.Folder{Path: source, Folder: name, Empty: len(current) == 0, Shared: source == u.SharedFolder}
	if folder.Shared { // it is the stack's folder in the storage that all nodes share, with a subfolder for each volume
		folder.Volumes = u.sharedVolumeKeys()
	}
	u.manifest.Folders = append(u.manifest.Folders, folder)
	u.status.Folders[source] = current
	return nil
}

// sharedVolumeKeys returns the keys of the stack's volumes that are subfolders of its folder in shared storage.
func (w workload) sharedVolumeKeys() (keys []string) {
	for _, raw := range w.services {
		for _, folder := range launcher.SharedFoldersOf(raw.Config) {
			keys = append(keys, path.Base(folder))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// mountsInRepository substitutes for a missing backup.Status.Folders entry. If the folder source had files in the owner's latest complete backup, it
// returns a placeholder that matches no file system, so that addFolder rejects the empty folder. Otherwise it returns nil.
func (u *uploadJob) mountsInRepository(ctx context.Context, source string) (backup.Mounts, error) {
	all, err := u.listBackups(ctx)
	at := slices.IndexFunc(all, func(s backup.Snapshot) bool { return s.Owner == u.owner && s.Complete })
	if at < 0 {
		return nil, err
	}

	text, err := u.restic(ctx, "dump", "--no-lock", all[at].ID, path.Join(u.folder, backup.ManifestFile))
	if err != nil {
		return nil, err
	}
	var m backup.Manifest
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, fmt.Errorf("could not read backup %s: %w", all[at].ID, err)
	}

	if slices.ContainsFunc(m.Folders, func(f backup.Folder) bool { return f.Path == source && !f.Empty }) {
		return backup.Mounts{"/": "unknown"}, nil
	}
	return nil, nil
}

// exclude adds an --exclude option for each of the patterns, which are relative to folder.
func (u *uploadJob) exclude(folder string, patterns []string) {
	for _, pattern := range patterns {
		if strings.HasSuffix("/"+pattern, "/**") { // in restic, a trailing "/**" would also match the folder itself
			pattern = strings.TrimSuffix(pattern, "*")
		}
		u.excludeOptions = append(u.excludeOptions, "--exclude", escapePattern(folder)+"/"+pattern)
	}
}

// fileCountIsExact reports whether restic will read exactly the files that addVolumes has counted. That is not the case if anything is excluded, and
// addFolder always adds exclusions.
func (u *uploadJob) fileCountIsExact() bool {
	return !u.ExcludeCaches && !slices.Contains(u.excludeOptions, "--exclude")
}

// runRestic writes the manifest, runs `restic backup`, and returns the ID of the new snapshot. It can return an ID along with an error, because restic also
// saves a snapshot if it could not read some files.
func (u *uploadJob) runRestic(ctx context.Context, moreTags []string) (savedID string, err error) {
	text, err := json.MarshalIndent(u.manifest, "", "  ")
	if err = errors.Join(err, u.Machine.Write(path.Join(u.folder, backup.ManifestFile), text)); err != nil {
		return "", err
	}

	arguments := append([]string{"backup", u.folder, "--no-scan", "--host", u.owner}, u.excludeOptions...)
	if u.ExcludeCaches {
		arguments = append(arguments, "--exclude-caches")
	}
	switch {
	case !u.hasNewInodes: // restic's normal change detection works
	case u.status.Began.Sub(u.status.LastFullRead).Abs() < fullReadInterval:
		arguments = append(arguments, "--ignore-inode")
	default: // it is time to reread all files
		arguments = append(arguments, "--force")
		u.status.LastFullRead = u.status.Began
	}

	files := unknownCount
	if u.fileCountIsExact() {
		files = fmt.Sprint(u.fileCount + 1) // plus one for the manifest
	}
	earlier, err := u.listBackups(ctx)
	for _, tag := range slices.Concat(u.tagsOf(u.manifest, files), u.baselineTags(earlier, err), u.recoveryTags(earlier), u.lackTags(), moreTags) {
		arguments = append(arguments, "--tag", tag)
	}
	// Record the size of a database's write-ahead logs, so that the detection of data loss can leave them out.
	if u.isCluster() && u.sourceSpec.Logs != "" {
		size := u.sizeOfLogs(path.Join(u.folder, u.manifest.Volumes[0].Folder, u.sourceSpec.Logs))
		arguments = append(arguments, "--tag", fmt.Sprint(logsTag, size))
	} else if dataDir := u.dataDir(); dataDir != "" {
		arguments = append(arguments, "--tag", fmt.Sprint(logsTag, u.sizeOfLogs(path.Join(dataDir, "pg_wal"))))
	}

	output, err := u.restic(ctx, arguments...)
	if found := savedLine.FindSubmatch(output); found != nil {
		savedID = string(found[1])
	}
	return savedID, err
}

// lackTags returns a tag for everything that the backup lacks although the user hasn't excluded it.
func (u *uploadJob) lackTags() (tags []string) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(u.status.Lacks, u.status.Tablespaces)))) {
		tags = append(tags, lacksTag+url.QueryEscape(name))
	}
	return tags
}

// recoveryTags returns the recoveredTag, if this server has ever restored the owner. Each backup inherits the tag from the earlier ones, because the
// agent's own record ends when the homelabops_backup is destroyed.
func (u *uploadJob) recoveryTags(earlier []backup.Snapshot) []string {
	at := u.recoveredAt
	for _, s := range earlier {
		if s.Owner == u.owner && s.Origin == u.Settings.Origin() && s.RecoveredAt.After(at) {
			at = s.RecoveredAt
		}
	}
	if at.IsZero() {
		return nil
	}
	return []string{recoveredTag + at.Format(time.RFC3339Nano)}
}
