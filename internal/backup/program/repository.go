//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
)

// A backup is a snapshot of restic whose host is the owner, with these tags. restic also saves a snapshot if it could not read some files, and an
// append-only server keeps that. So a tag says how many files it must have.
const (
	ourTag     = "homelab-ops"
	filesTag   = "files=%d"
	originTag  = "origin="
	versionTag = "@" // between an App and its version
)

// open creates the repository if it doesn't exist.
func (a *agent) open(ctx context.Context) error {
	var major, minor int
	text, err := a.restic(ctx, "version")
	if _, unread := fmt.Sscanf(string(text), "restic %d.%d", &major, &minor); unread != nil || major == 0 && minor < 17 {
		return errors.Join(fmt.Errorf("the image needs restic 0.17 or later, but has %q", text), err)
	}
	if _, err = a.restic(ctx, "cat", "config", "--no-lock"); !exited(err, noRepository) {
		return err
	}
	if a.MustExist {
		return fmt.Errorf("%w\nIt has existed before. Mount its disk. If it is lost, create a new one with `incus exec %s -- backup restic init`",
			err, a.Settings.Instance)
	}
	entries, _ := os.ReadDir(backup.LocalFolder) // only a repository on the server has it
	for _, entry := range entries {
		if entry.Name() != "lost+found" {
			return fmt.Errorf("%s is no restic repository, and is not empty: it has %q. Choose an empty folder", a.Settings.Folder(), entry.Name())
		}
	}
	_, err = a.restic(ctx, "init")
	return err
}

// list returns some backups, or all.
func (a *agent) list(ctx context.Context, ids ...string) ([]backup.Snapshot, error) {
	if len(ids) == 0 {
		ids = []string{"--tag", ourTag}
	}
	text, err := a.restic(ctx, append([]string{"snapshots", "--json", "--no-lock"}, ids...)...)
	if err != nil {
		return nil, err
	}
	return parseSnapshots(text)
}

// parseSnapshots reads restic's list, and sorts it newest first.
func parseSnapshots(text []byte) (all []backup.Snapshot, err error) {
	var listed []struct {
		ID       string    `json:"short_id"`
		Time     time.Time `json:"time"`
		Hostname string    `json:"hostname"`
		Tags     []string  `json:"tags"`
		Summary  struct {
			Files int   `json:"total_files_processed"`
			Size  int64 `json:"total_bytes_processed"`
			Added int64 `json:"data_added_packed"`
		} `json:"summary"`
	}
	err = json.Unmarshal(text, &listed)
	for _, one := range listed {
		s := backup.Snapshot{
			ID: one.ID, Owner: one.Hostname, Time: one.Time, Size: one.Summary.Size, Added: one.Summary.Added, Versions: map[string]string{},
			Complete: slices.Contains(one.Tags, fmt.Sprintf(filesTag, one.Summary.Files)),
		}
		for _, tag := range one.Tags {
			if name, version, is := strings.Cut(tag, versionTag); is {
				s.Versions[name] = version
			} else if origin, is := strings.CutPrefix(tag, originTag); is {
				s.Origin = origin
			}
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b backup.Snapshot) int { return b.Time.Compare(a.Time) })
	return all, err
}

// checkMounted keeps a folder of the agent's own disk from passing for a volume.
func checkMounted(folder string) error {
	table, err := os.ReadFile("/proc/self/mountinfo")
	if err == nil && !strings.Contains(string(table), " "+folder+" ") {
		return fmt.Errorf("no volume is mounted at %s", folder)
	}
	return err
}

// measure returns the number of files in a mounted volume, and their space.
func measure(ctx context.Context, folder string) (files int, bytes uint64, err error) {
	if err := checkMounted(folder); err != nil {
		return 0, 0, err
	}
	err = filepath.WalkDir(folder, func(file string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var info unix.Stat_t
			err = unix.Lstat(file, &info)
			files, bytes = files+1, bytes+uint64(info.Blocks)*512/max(uint64(info.Nlink), 1) //nolint:unconvert // it has 32 bits on ARM
		}
		return errors.Join(err, ctx.Err())
	})
	return files, bytes, err
}

func (a *agent) upload(ctx context.Context, folder string, m backup.Manifest) error {
	files := 1 // the manifest
	for n, v := range m.Volumes {
		count, bytes, err := measure(ctx, path.Join(folder, v.Folder))
		if err != nil {
			return err
		}
		files, m.Volumes[n].Bytes = files+count, bytes
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err = errors.Join(err, os.MkdirAll(folder, 0o700), os.WriteFile(path.Join(folder, backup.ManifestFile), text, 0o600)); err != nil {
		return err
	}
	arguments := []string{"backup", folder, "--quiet", "--no-scan", "--host", m.Owner, "--tag", a.ownTags(), "--tag", fmt.Sprintf(filesTag, files)}
	for _, one := range m.Apps {
		if one.Version != "" {
			arguments = append(arguments, "--tag", one.Name+versionTag+strings.ReplaceAll(one.Version, ",", "_"))
		}
	}
	_, err = a.restic(ctx, arguments...)
	return err
}

func (a *agent) ownTags() string { return ourTag + "," + originTag + a.Settings.Origin() }

// prune applies keep to the owners that have a new backup. Those of other owners and origins stay.
func (a *agent) prune(ctx context.Context, owners []string) error {
	if len(a.Settings.Keep) == 0 || len(owners) == 0 {
		return nil
	}
	incomplete, surplus := []string{"forget", "--quiet"}, []string{"forget", "--quiet", "--tag", a.ownTags(), "--group-by", "host"}
	for _, owner := range owners {
		surplus = append(surplus, "--host", owner)
	}
	for period, count := range a.Settings.Keep {
		surplus = append(surplus, fmt.Sprintf("--keep-%s=%d", period, count))
	}
	commands := [][]string{surplus, {"prune", "--quiet"}}
	all, err := a.list(ctx)
	for _, s := range all {
		if !s.Complete && slices.Contains(owners, s.Owner) { // it would take the place of the good one of its day
			commands = slices.Insert(commands, 0, append(slices.Clone(incomplete), s.ID))
		}
	}
	for _, arguments := range commands {
		if err == nil {
			err = whileLocked(ctx, packsFile, syscall.LOCK_EX, func() error {
				_, err := a.restic(ctx, arguments...)
				return err
			})
		}
	}
	if err != nil {
		return fmt.Errorf("the new backups are complete, but old ones could not be deleted. If the repository is append-only, remove keep. %w", err)
	}
	return nil
}

// fill restores folders of a backup into the volumes that are mounted below target. It takes no lock, so that a repository may be full or read-only.
func (a *agent) fill(ctx context.Context, id, owner, target string, folders []string) error {
	arguments := []string{"restore", id + ":" + path.Join(backup.SourceFolder, owner), "--quiet", "--no-lock", "--sparse", "--target", target}
	for _, folder := range folders {
		if err := checkMounted(path.Join(target, folder)); err != nil {
			return err
		}
		_ = os.Remove(path.Join(target, folder, "lost+found")) // of a new file system
		arguments = append(arguments, "--include", "/"+folder)
	}
	a.wait = nightlyWait
	if _, err := a.restic(ctx, arguments...); err != nil {
		return err
	}
	for _, folder := range folders { // the volume counts as complete from now on, also after a power cut
		file, err := os.Open(path.Join(target, folder))
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Syncfs(int(file.Fd())), file.Close()); err != nil {
			return err
		}
	}
	return nil
}
