package volume

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// HasOwnIDs reports whether a container with this configuration may have other user IDs on the server than the rest.
func HasOwnIDs(config map[string]string) bool {
	return slices.ContainsFunc([]string{"security.privileged", "security.idmap.isolated"}, func(key string) bool { return app.IsTrue(config[key]) }) ||
		config["raw.idmap"] != ""
}

// ShareAcrossIDs makes Incus map the owners of a volume at each mount, if its instances have different user IDs on the server. Otherwise Incus
// changes the owners on the disk, and refuses to start one of the instances. None of them may run. The restore of a snapshot undoes this.
func (s *Set) ShareAcrossIDs(ctx context.Context) error {
	for _, v := range s.Own() {
		have, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if err != nil {
			return err
		}
		if app.IsTrue(have.Config["security.unmapped"]) {
			continue
		}
		users, err := s.store.users(ctx, have)
		ids := map[string]bool{}
		for _, i := range users {
			ids[i.Config["volatile.idmap.next"]] = true
		}
		if err == nil && len(ids) > 1 {
			err = s.store.Tag(ctx, Stored{*have, s.place(v)}, map[string]string{incus.ShiftedKey: "true"})
		}
		if err != nil {
			return fmt.Errorf("could not share volume %s between containers with different user IDs: %w", v.Name, err)
		}
	}
	return nil
}
