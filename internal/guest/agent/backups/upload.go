package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// readEvery is how long restic may go by the size and the time of a file alone. Few programs change a file and keep both.
const readEvery = 30 * 24 * time.Hour

// savedLine is how restic 0.17 and later name a new snapshot.
var savedLine = regexp.MustCompile(`(?m)^snapshot ([0-9a-f]+) saved$`)

// uploading is the upload of the clones that are mounted below a folder, and of the folders of the server.
type uploading struct {
	*Process
	subject
	folder   string
	manifest backup.Manifest
	status   backup.Status // as it will be after a success
	files    int           // in the volumes
	copied   bool          // a clone has new inodes or ctimes
	options  []string      // of `restic backup`
}

// upload changes the status if it succeeds, or if restic saves a snapshot without some files.
func (p *Process) upload(ctx context.Context, s subject, m backup.Manifest, status *backup.Status) (err error) {
	p.markFailed(ctx, status)
	u := &uploading{Process: p, subject: s, folder: path.Join(backup.SourceFolder, s.owner), manifest: m, status: *status}
	u.manifest.Exclude, u.manifest.ExcludeCaches = s.Exclude, s.ExcludeCaches
	u.status.Saved = []string{}
	u.status.Folders = map[string]backup.Mounts{}
	if err := u.addVolumes(ctx); err != nil {
		return err
	}
	for _, source := range s.Folders {
		if err := u.addFolder(ctx, source, status.Folders[source]); err != nil {
			return fmt.Errorf("could not back up folder %s: %w", source, err)
		}
	}
	saved, err := u.run(ctx)
	switch {
	case err == nil:
		u.noteLoss(ctx, saved)
		*status = u.status
	case saved != "":
		status.RecordFailure(saved)
		if !u.counts() {
			status.Unmarked = append(status.Unmarked, saved)
			p.markFailed(context.WithoutCancel(ctx), status)
		}
	}
	return err
}

// markFailed gives failedTag to the snapshots of status.Unmarked. What it can't do now, it does before the next upload.
func (p *Process) markFailed(ctx context.Context, status *backup.Status) {
	if len(status.Unmarked) == 0 {
		return
	}
	all, err := p.list(ctx)
	if err != nil {
		return
	}
	status.Unmarked = slices.DeleteFunc(slices.Clone(status.Unmarked), func(id string) bool {
		if !slices.ContainsFunc(all, func(s backup.Snapshot) bool { return s.ID == id && s.Complete }) {
			return true
		}
		_, err := p.restic(ctx, "tag", "--quiet", "--add", failedTag, id) // an append-only server keeps both snapshots, and fails
		return err == nil
	})
}

func (u *uploading) addVolumes(ctx context.Context) error {
	for n, v := range u.manifest.Volumes {
		at := path.Join(u.folder, v.Folder)
		if err := u.Machine.CheckMounted(at); err != nil {
			return err
		}
		usage, err := u.Machine.Measure(ctx, at)
		if err != nil {
			return err
		}
		u.files += usage.Files
		u.manifest.Volumes[n].Bytes = usage.Bytes
		u.copied = u.copied || (usage.Files > 0 && usage.Changed.After(u.status.Began)) // in a dir pool, or from another ID map
		u.status.Saved = append(u.status.Saved, backup.VolumeKey(v.Identity))
		if u.owns(v.Identity) {
			u.exclude(at, u.ExcludedIn(v.Config[app.KeyVolume]))
		}
	}
	return nil
}

// addFolder mounts a folder of the server. before has its file systems at the last good backup.
func (u *uploading) addFolder(ctx context.Context, source string, before backup.Mounts) error {
	repository := u.Settings.Folder()
	if repository != "" && app.Within(source, repository) {
		return errors.New("it belongs to the repository. Remove it from backup.folders, or choose another repository")
	}
	name := backup.FolderName(source)
	at := path.Join(u.folder, name)
	if repository != "" && app.Within(repository, source) {
		u.exclude(at, []string{literal(strings.TrimPrefix(path.Clean(repository), source+"/"))})
	}

	if err := u.own().MountFolder(ctx, backup.Sources{Scope: u.Scope, Shares: backup.SharesOf(u.services)}, source, at, true); err != nil {
		return err
	}
	if err := u.Machine.CheckMounted(at); err != nil {
		return err
	}
	now, err := u.Machine.Mounts(at)
	if err != nil {
		return err
	}
	for _, part := range slices.Sorted(maps.Keys(now)) {
		u.exclude(path.Join(at, part), []string{".zfs", DownloadPrefix + "*"})
		hasFiles, err := u.Machine.HasFiles(ctx, path.Join(at, part))
		if err != nil {
			return err
		}
		if !hasFiles {
			delete(now, part)
		}
	}
	if before == nil && len(now) == 0 { // a new agent has no record
		if before, err = u.mountsInRepository(ctx, source); err != nil {
			return err
		}
	}
	for _, part := range slices.Sorted(maps.Keys(before)) {
		if now[part] != before[part] && !u.acceptsFolders {
			return fmt.Errorf("%s had files at the last backup, but is empty or on another file system now. Mount its disk. "+
				"If you have emptied or moved it, run `incus exec --project %s %s -- backup now -accept-folders %s`",
				path.Join(source, part), u.Settings.Project, u.Settings.Instance, u.owner)
		}
	}
	u.exclude(at, u.ExcludedIn(source))
	folder := backup.Folder{Path: source, Folder: name, Empty: len(now) == 0, Shared: source == u.Shared}
	if folder.Shared {
		folder.Volumes = u.sharedKeys()
	}
	u.manifest.Folders = append(u.manifest.Folders, folder)
	u.status.Saved = append(u.status.Saved, source)
	u.status.Folders[source] = now
	return nil
}

func (s subject) sharedKeys() (keys []string) {
	for _, raw := range s.services {
		for _, folder := range launcher.SharedFoldersOf(raw.Config) {
			keys = append(keys, path.Base(folder))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(keys)))
}

// mountsInRepository returns what the owner's latest complete backup tells about a folder: whether it has had files.
func (u *uploading) mountsInRepository(ctx context.Context, source string) (backup.Mounts, error) {
	all, err := u.list(ctx)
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

func (u *uploading) exclude(folder string, patterns []string) {
	for _, pattern := range patterns {
		if strings.HasSuffix("/"+pattern, "/**") { // for restic, that also matches the folder itself
			pattern = strings.TrimSuffix(pattern, "*")
		}
		u.options = append(u.options, "--exclude", literal(folder)+"/"+pattern)
	}
}

// counts reports whether restic will read exactly the files that were counted.
func (u *uploading) counts() bool {
	return !u.ExcludeCaches && !slices.Contains(u.options, "--exclude")
}

// run returns the ID of the snapshot.
func (u *uploading) run(ctx context.Context) (saved string, err error) {
	text, err := json.MarshalIndent(u.manifest, "", "  ")
	if err = errors.Join(err, u.Machine.Write(path.Join(u.folder, backup.ManifestFile), text)); err != nil {
		return "", err
	}
	arguments := append([]string{"backup", u.folder, "--no-scan", "--host", u.owner}, u.options...)
	if u.ExcludeCaches {
		arguments = append(arguments, "--exclude-caches")
	}
	switch {
	case !u.copied:
	case u.status.Began.Sub(u.status.Read).Abs() < readEvery:
		arguments = append(arguments, "--ignore-inode")
	default:
		arguments = append(arguments, "--force")
		u.status.Read = u.status.Began
	}
	files := uncounted
	if u.counts() {
		files = fmt.Sprint(u.files + 1) // with the manifest
	}
	for _, tag := range append(u.tagsOf(u.manifest, files), u.afterTags(ctx)...) {
		arguments = append(arguments, "--tag", tag)
	}
	if u.source != nil && u.source.Logs != "" {
		size := u.sizeOfLogs(path.Join(u.folder, u.manifest.Volumes[0].Folder, u.source.Logs))
		arguments = append(arguments, "--tag", fmt.Sprint(logsTag, size))
	}
	output, err := u.restic(ctx, arguments...)
	if found := savedLine.FindSubmatch(output); found != nil {
		saved = string(found[1])
	}
	return saved, err
}
