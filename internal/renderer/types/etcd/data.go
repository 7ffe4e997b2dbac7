package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file finds, restores and deletes the data that an earlier cluster has left in a member's volume; seed.go starts a new cluster on that data. The
// official etcd image has no shell, so this file uses only etcd's own tools and the file API of Incus.

// dataFolder is an etcd data directory in an instance in which etcd is not running.
type dataFolder struct {
	machine renderer.Machine
	peer    renderer.Peer
	path    string
}

func (f dataFolder) database() string { return path.Join(f.path, "member/snap/db") }

// restoreTarget returns the folder into which the data of f is restored: "a.1" for "a", and "a.2" for "a.1". findData ignores the target until the
// database of f has been deleted, so f remains the valid copy if a restore is interrupted.
func (f dataFolder) restoreTarget() dataFolder {
	name, number, _ := strings.Cut(f.path, ".")
	count, _ := strconv.Atoi(number)
	f.path = name + "." + strconv.Itoa(count+1)
	return f
}

// listDataFolders returns the folders in DataPath that etcd has created, including incomplete ones.
func listDataFolders(ctx context.Context, machine renderer.Machine, peer renderer.Peer) (all []dataFolder, err error) {
	_, names, err := machine.ReadFile(ctx, peer.Instance, DataPath)
	for _, name := range names {
		f := dataFolder{machine, peer, path.Join(DataPath, name)}
		_, entries, readErr := machine.ReadFile(ctx, peer.Instance, f.path)
		err = errors.Join(err, readErr)
		if slices.Contains(entries, "member") {
			all = append(all, f)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("could not look for data in %s of %s: %w", DataPath, peer.Instance, err)
	}
	return all, nil
}

// findData returns the instance's valid data folder, as a slice with at most one element. It returns an error if there are several.
func findData(ctx context.Context, machine renderer.Machine, peer renderer.Peer) ([]dataFolder, error) {
	all, err := listDataFolders(ctx, machine, peer)
	if err != nil {
		return nil, err
	}

	var withData []dataFolder
	for _, f := range all {
		_, names, err := machine.ReadFile(ctx, peer.Instance, path.Dir(f.database()))
		if err != nil {
			return nil, fmt.Errorf("could not read %s in %s: %w", f.path, peer.Instance, err)
		}
		if slices.Contains(names, "db") {
			withData = append(withData, f)
		}
	}

	// Ignore the targets of unfinished restores; see restoreTarget.
	complete := slices.DeleteFunc(slices.Clone(withData), func(f dataFolder) bool {
		return slices.ContainsFunc(withData, func(other dataFolder) bool { return other.restoreTarget().path == f.path })
	})
	if len(complete) > 1 {
		return nil, fmt.Errorf("the volume of %s has data of earlier clusters in %s and %s. Keep only one of these folders, "+
			"or delete the volume to start with an empty cluster", peer.Instance, complete[0].path, complete[1].path)
	}
	return complete, nil
}

// owner returns the IDs of the image's user "etcd", or of the configured user of the process.
func (f dataFolder) owner(ctx context.Context) (uid, gid int, err error) {
	uid, gid, err = owner(ctx, f.machine, f.peer.Instance)
	// Each ID is 0 if there is no such user, so max prefers the one that exists.
	return max(uid, int(f.peer.Process.UID)), max(gid, int(f.peer.Process.GID)), err
}

// runSnapshotTool runs a subcommand of `etcdutl snapshot`, and returns its output. It falls back to etcdctl, which has these subcommands up to etcd 3.4.
func (f dataFolder) runSnapshotTool(ctx context.Context, arguments ...string) ([]byte, error) {
	uid, gid, err := f.owner(ctx)
	if err != nil {
		return nil, err
	}
	post := incus.ExecPost{User: uint32(uid), Group: uint32(gid), Cwd: "/"}

	var result incus.ExecResult
	for _, tool := range []string{"etcdutl", "etcdctl"} {
		post.Command = append([]string{tool, "snapshot"}, arguments...)
		if result, err = f.machine.Exec(ctx, f.peer.Instance, post); !errors.Is(err, incus.ErrCommandNotFound) {
			break
		}
	}
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("exit code %d: %s", result.ExitCode, strings.TrimSpace(string(result.Stderr)))
	}
	return result.Stdout, err
}

// revision returns the latest revision in the folder's database.
func (f dataFolder) revision(ctx context.Context) (int64, error) {
	var status struct {
		Revision int64 `json:"revision"`
	}
	text, err := f.runSnapshotTool(ctx, "status", f.database(), "--write-out", "json")
	if err == nil {
		err = json.Unmarshal(text, &status)
	}
	if err != nil {
		return 0, fmt.Errorf("could not read %s in %s: %w", f.database(), f.peer.Instance, err)
	}
	return status.Revision, nil
}

// revisionBump returns the amount that a restore adds to the revision of the data. Clients cache by revision, so the new revision must exceed every
// revision that an earlier cluster has reached, even a cluster that was itself restored. The Unix time in microseconds does, because no cluster writes that
// fast.
func revisionBump(revision int64, now time.Time) int64 {
	const minBump = 1_000_000_000 // in case the clock is wrong
	return max(now.UnixMicro()-revision, minBump)
}

// restore builds the data folder of a new cluster, as config describes it, from the database of f. It then deletes f.
func (f dataFolder) restore(ctx context.Context, config configuration) error {
	arguments := []string{
		"restore", f.database(), "--skip-hash-check", "--data-dir", config.Data, "--name", config.Name,
		"--initial-cluster", config.Initial, "--initial-cluster-token", config.Token, "--initial-advertise-peer-urls", config.AdvertisePeers,
	}
	revision, err := f.revision(ctx)
	if err != nil {
		return err
	}

	help, err := f.runSnapshotTool(ctx, "restore", "--help")
	if strings.Contains(string(help), "--bump-revision") { // since etcd 3.4.27 and 3.5.10
		arguments = append(arguments, "--bump-revision", fmt.Sprint(revisionBump(revision, time.Now())), "--mark-compacted")
	}

	if err == nil {
		err = f.remove(ctx, config.Data) // config.Data is f.restoreTarget(), which an interrupted restore may have left
	}
	if err == nil {
		_, err = f.runSnapshotTool(ctx, arguments...)
	}
	if err != nil {
		return fmt.Errorf("could not restore %s in %s: %w", f.database(), f.peer.Instance, err)
	}

	// Deleting the old database is the step that makes the new folder valid; see restoreTarget.
	if err := f.remove(ctx, f.database()); err != nil {
		return err
	}
	return f.remove(ctx, f.path)
}

// deleteData deletes all etcd data folders in an instance.
func deleteData(ctx context.Context, machine renderer.Machine, peer renderer.Peer) error {
	all, err := listDataFolders(ctx, machine, peer)
	for _, f := range all {
		err = errors.Join(err, f.remove(ctx, f.path))
	}
	return err
}

// remove deletes a file or a folder in the instance of f. file is an absolute path, which need not be inside f.
func (f dataFolder) remove(ctx context.Context, file string) error {
	if err := f.machine.RemoveAll(ctx, f.peer.Instance, file); err != nil {
		return fmt.Errorf("could not delete %s in %s: %w", file, f.peer.Instance, err)
	}
	return nil
}
