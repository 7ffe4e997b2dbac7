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

// This file handles the data that an earlier cluster has left in a volume. The official image has no shell, so it uses only etcd's own tools and
// the file API of Incus.

// folder is a data folder of etcd in an instance in which etcd doesn't run.
type folder struct {
	machine renderer.Machine
	peer    renderer.Peer
	path    string
}

func (f folder) database() string { return path.Join(f.path, "member/snap/db") }

// successor returns the folder into which the data is restored: "a.1" for "a", and "a.2" for "a.1". It counts only once the database of f is
// deleted, so that an interrupted restore leaves f in force.
func (f folder) successor() folder {
	name, number, _ := strings.Cut(f.path, ".")
	count, _ := strconv.Atoi(number)
	f.path = name + "." + strconv.Itoa(count+1)
	return f
}

// foldersIn returns the folders in DataPath that etcd has made, even incomplete ones.
func foldersIn(ctx context.Context, machine renderer.Machine, peer renderer.Peer) (all []folder, err error) {
	_, names, err := machine.ReadFile(ctx, peer.Instance, DataPath)
	for _, name := range names {
		f := folder{machine, peer, path.Join(DataPath, name)}
		_, inside, unread := machine.ReadFile(ctx, peer.Instance, f.path)
		err = errors.Join(err, unread)
		if slices.Contains(inside, "member") {
			all = append(all, f)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("could not look for data in %s of %s: %w", DataPath, peer.Instance, err)
	}
	return all, nil
}

// findData returns the one folder with data, or none.
func findData(ctx context.Context, machine renderer.Machine, peer renderer.Peer) ([]folder, error) {
	all, err := foldersIn(ctx, machine, peer)
	if err != nil {
		return nil, err
	}

	var withData []folder
	for _, f := range all {
		_, names, err := machine.ReadFile(ctx, peer.Instance, path.Dir(f.database()))
		if err != nil {
			return nil, fmt.Errorf("could not read %s in %s: %w", f.path, peer.Instance, err)
		}
		if slices.Contains(names, "db") {
			withData = append(withData, f)
		}
	}

	complete := slices.DeleteFunc(slices.Clone(withData), func(f folder) bool {
		return slices.ContainsFunc(withData, func(other folder) bool { return other.successor().path == f.path })
	})
	if len(complete) > 1 {
		return nil, fmt.Errorf("the volume of %s has data of earlier clusters in %s and %s. Keep only one of these folders, "+
			"or delete the volume to start with an empty cluster", peer.Instance, complete[0].path, complete[1].path)
	}
	return complete, nil
}

// snapshotTool runs a subcommand of `etcdutl snapshot`. Up to etcd 3.4, etcdctl has these.
func (f folder) snapshotTool(ctx context.Context, arguments ...string) ([]byte, error) {
	uid, gid, err := owner(ctx, f.machine, f.peer.Instance)
	if err != nil {
		return nil, err
	}
	post := incus.ExecPost{User: max(uint32(uid), f.peer.Process.UID), Group: max(uint32(gid), f.peer.Process.GID), Cwd: "/"}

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

func (f folder) revision(ctx context.Context) (int64, error) {
	var status struct {
		Revision int64 `json:"revision"`
	}
	text, err := f.snapshotTool(ctx, "status", f.database(), "--write-out", "json")
	if err == nil {
		err = json.Unmarshal(text, &status)
	}
	if err != nil {
		return 0, fmt.Errorf("could not read %s in %s: %w", f.database(), f.peer.Instance, err)
	}
	return status.Revision, nil
}

// revisionBump returns what a restore adds to the revision of its data. Clients cache by revision, so it must be above all that an earlier cluster
// has reached, even one that was itself restored. The time in microseconds is, because no cluster writes that fast.
func revisionBump(revision int64, now time.Time) int64 {
	const least = 1_000_000_000 // if the clock is wrong
	return max(now.UnixMicro()-revision, least)
}

// restore moves the data into the data folder of a new cluster's configuration.
func (f folder) restore(ctx context.Context, config configuration) error {
	arguments := []string{
		"restore", f.database(), "--skip-hash-check", "--data-dir", config.Data, "--name", config.Name,
		"--initial-cluster", config.Initial, "--initial-cluster-token", config.Token, "--initial-advertise-peer-urls", config.AdvertisePeers,
	}
	revision, err := f.revision(ctx)
	if err != nil {
		return err
	}

	help, err := f.snapshotTool(ctx, "restore", "--help")
	if strings.Contains(string(help), "--bump-revision") { // since etcd 3.4.27 and 3.5.10
		arguments = append(arguments, "--bump-revision", fmt.Sprint(revisionBump(revision, time.Now())), "--mark-compacted")
	}

	if err == nil {
		err = f.remove(ctx, config.Data)
	}
	if err == nil {
		_, err = f.snapshotTool(ctx, arguments...)
	}
	if err != nil {
		return fmt.Errorf("could not restore %s in %s: %w", f.database(), f.peer.Instance, err)
	}

	if err := f.remove(ctx, f.database()); err != nil {
		return err
	}
	return f.remove(ctx, f.path)
}

// deleteData deletes all data of etcd in an instance.
func deleteData(ctx context.Context, machine renderer.Machine, peer renderer.Peer) error {
	all, err := foldersIn(ctx, machine, peer)
	for _, f := range all {
		err = errors.Join(err, f.remove(ctx, f.path))
	}
	return err
}

func (f folder) remove(ctx context.Context, file string) error {
	if err := f.machine.RemoveAll(ctx, f.peer.Instance, file); err != nil {
		return fmt.Errorf("could not delete %s in %s: %w", file, f.peer.Instance, err)
	}
	return nil
}
