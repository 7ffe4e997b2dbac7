package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// lastStarts returns the last start time of each instance attached to v. It returns an error if any is running, because a volume can be
// copied only while nothing writes to it.
func (s *Store) lastStarts(ctx context.Context, v *incus.StorageVolume) (map[string]time.Time, error) {
	users, err := s.users(ctx, v)
	if err != nil {
		return nil, err
	}
	started := map[string]time.Time{}
	for user, raw := range users {
		if raw.Status != incus.StatusStopped {
			return nil, fmt.Errorf("instance %s also uses the volume and is %s: stop it first", raw.Name, strings.ToLower(raw.Status))
		}
		started[user] = raw.LastUsedAt
	}
	return started, nil
}

// users returns the instances in any project that have v attached, keyed by URL.
func (s *Store) users(ctx context.Context, v *incus.StorageVolume) (map[string]*incus.Instance, error) {
	all := map[string]*incus.Instance{}
	for _, user := range v.UsedBy {
		u, err := url.Parse(user)
		if err != nil {
			return nil, fmt.Errorf("invalid used_by entry %q of volume %s", user, v.Name)
		}
		if !strings.Contains(u.Path, "/instances/") {
			continue // skip profiles; UsedBy lists their instances separately
		}
		server := s.Incus
		if project := u.Query().Get("project"); project != "" && project != s.Project {
			server = s.Incus.UseTarget("").UseProject(project)
		}
		name := path.Base(u.Path)
		raw, _, err := server.GetInstance(ctx, name)
		switch {
		case errors.Is(err, incus.ErrNotFound):
			continue // deleted in the meantime
		case err != nil:
			return nil, fmt.Errorf("could not read instance %s, which uses the volume: %w", name, err)
		}
		all[user] = raw
	}
	return all, nil
}

// verify returns an error if a copy may differ from its source. It checks that nothing wrote to the source during the copy, and that the
// snapshots and file owners match. It doesn't compare contents, because the server reports incomplete transfers itself.
func (s *Store) verify(ctx context.Context, c *dataCopy, source *incus.StorageVolume, before map[string]time.Time) error {
	now, _, err := s.at(c.from).GetStoragePoolVolume(ctx, c.from.Pool, c.Name)
	if err != nil {
		return err
	}
	after, err := s.lastStarts(ctx, now)
	if err != nil {
		return err
	}
	if !maps.EqualFunc(before, after, time.Time.Equal) {
		return errors.New("an instance that uses the volume was started during the copy")
	}
	made, _, err := s.at(c.to).GetStoragePoolVolume(ctx, c.Pool, c.under)
	if err != nil {
		return err
	}
	if got, want := made.ContentType, source.ContentType; got != want {
		return fmt.Errorf("the copy has content type %s, but the source has %s", got, want)
	}
	const owners = "volatile.idmap.last"
	if got, want := made.Config[owners], source.Config[owners]; got != want {
		return fmt.Errorf("the files in the copy have different owners: %s is %q in the copy, but %q in the source", owners, got, want)
	}
	had, err := snapshotNames(ctx, s.at(c.from), c.from.Pool, c.Name)
	if err != nil {
		return err
	}
	has, err := snapshotNames(ctx, s.at(c.to), c.Pool, c.under)
	if err != nil {
		return err
	}
	slices.Sort(had)
	slices.Sort(has)
	if !slices.Equal(had, has) {
		return fmt.Errorf("the copy has the snapshots %v, but the source has %v", has, had)
	}
	return nil
}
