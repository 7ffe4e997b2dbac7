package volume

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// HasOwnIDs reports whether a container with this configuration may map its user IDs to other host IDs than ordinary containers do.
func HasOwnIDs(config map[string]string) bool {
	return slices.ContainsFunc([]string{"security.privileged", "security.idmap.isolated"}, func(key string) bool { return app.IsTrue(config[key]) }) ||
		config["raw.idmap"] != ""
}

// ShareAcrossIDs lets containers with different user ID mappings share the replica's volumes. For each volume with such users, it makes Incus
// translate the file owners at mount time. Otherwise Incus would change the owners on disk, and refuse to start one of the containers.
//
// None of the containers may be running. Restoring a snapshot undoes the setting.
func (s *Set) ShareAcrossIDs(ctx context.Context) error {
	for _, v := range s.Unshared() { // those that no other replica shares
		have, _, err := s.here().GetStoragePoolVolume(ctx, v.Pool, v.Name)
		if err != nil {
			return err
		}
		if app.IsTrue(have.Config["security.unmapped"]) { // Incus never changes the owners of such a volume
			continue
		}

		users, err := s.store.users(ctx, have) // the instances that have the volume attached
		idMaps := map[string]bool{}
		for _, i := range users {
			idMaps[i.Config["volatile.idmap.next"]] = true
		}
		if err == nil && len(idMaps) > 1 {
			err = s.store.Tag(ctx, Stored{*have, s.place(v)}, map[string]string{incus.ShiftedKey: "true"})
		}
		if err != nil {
			return fmt.Errorf("could not share volume %s between containers with different user IDs: %w", v.Name, err)
		}
	}
	return nil
}
