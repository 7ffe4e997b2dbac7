//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

// ClusterDown deletes the cluster in dir: processes, cgroups, namespaces, mounts, loop devices, interfaces and files.
// It also deletes a cluster that is incomplete, and succeeds if there is none. If a test uses the cluster, it returns
// an error unless force is set.
func ClusterDown(ctx context.Context, dir string, force bool) error {
	held, err := lock(ctx, state(dir).lock(), exclusive)
	if err != nil {
		return fmt.Errorf("delete cluster: %w", err)
	}
	defer held.unlock()
	if _, err := os.Stat(state(dir).use()); err == nil && !force {
		use, err := tryLock(state(dir).use(), exclusive)
		if err != nil {
			return fmt.Errorf("delete cluster: a test is using it: %w", err)
		}
		defer use.unlock()
	}
	if err := clusterDown(ctx, dir); err != nil {
		return fmt.Errorf("delete cluster: %w", err)
	}
	return os.Remove(state(dir).lock())
}

func clusterDown(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	s := clusterState(dir)
	members, err := s.allMembers()
	if err != nil {
		return err
	}
	var group errgroup.Group
	for _, member := range members {
		group.Go(func() error { return member.remove(ctx) })
	}
	failures := []error{group.Wait(), s.removeNetwork(ctx), unmountBelow(dir)}
	if err := errors.Join(failures...); err != nil {
		return err
	}
	return s.removeFiles()
}

// allMembers returns the members in the ClusterRecord, plus any others that still have a directory.
func (s clusterState) allMembers() ([]Member, error) {
	record, err := s.readRecord()
	if err != nil && !errors.Is(err, errNoRecord) {
		return nil, err
	}
	var members []Member
	recorded := map[string]bool{}
	for _, one := range record.Members {
		recorded[one.Name] = true
		members = append(members, newMember(s, record.Subnet, one))
	}
	directories, _ := filepath.Glob(filepath.Join(s.members(), "*"))
	for _, directory := range directories {
		if name := filepath.Base(directory); !recorded[name] {
			members = append(members, newMember(s, record.Subnet, MemberRecord{Name: name}))
		}
	}
	return members, nil
}

// removeFiles deletes the files that the lab has created, and then the directory. It returns an error if the directory
// contains other files, since the user may have mistyped its path.
func (s clusterState) removeFiles() error {
	common := state(s)
	ours := []string{
		s.members(), s.namespaces(), s.leases(), s.dhcpOutput(), common.cli(), common.clientCertificate(), common.clientKey(),
		common.use(), common.useGate(), common.images(), s.record() + ".new", s.record(),
	}
	for _, path := range ours {
		if err := os.RemoveAll(path); err != nil {
			return fmt.Errorf("remove %s: %w", path, err)
		}
	}
	if err := os.Remove(string(s)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("delete state directory (it contains other files): %w", err)
	}
	return nil
}

// validMemberName reports whether a name is valid in a path and in Incus.
func validMemberName(name string) bool {
	return name != "" && len(name) <= 20 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") == "" && name[0] != '-'
}
