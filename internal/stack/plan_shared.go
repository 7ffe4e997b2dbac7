package stack

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file maps Compose volumes to folders in shared storage (argument shared_storage), which all cluster nodes can reach. plan_storage.go has the
// rules for which volumes go there.

// sharedRoot returns the stack's top-level folder in shared storage, or "" if the stack does not use shared storage.
func (b appBuilder) sharedRoot() string {
	if b.SharedStorage == "" || b.cluster == nil || b.Node != "" { // not configured, or the stack runs on a single server or node anyway
		return ""
	}
	return path.Join(b.SharedStorage, cmp.Or(b.Network.Project, "default"), b.Input.Name)
}

// withStorageChoices returns a copy of b in which each volume is assigned to local or shared storage. imageOf returns the metadata of a service's image.
func (b appBuilder) withStorageChoices(imageOf func(compose.Service) compose.Image) (appBuilder, error) {
	if b.sharedRoot() == "" {
		return b, nil
	}

	users := mapSlice(b.Project.Services, func(s compose.Service) volumeUser { return b.volumeUser(s, imageOf(s)) })
	b.storageChoices = chooseStorage(users, b.VolumeSettings)
	if len(b.sharedFolders()) > 0 {
		b.Backup = b.Backup.WithShared(b.sharedRoot()) // include the stack's folder in its backups
	}

	for _, s := range b.Project.Services {
		if err := b.checkShared(s, imageOf(s)); err != nil {
			return b, fmt.Errorf("service %q: %w", s.Name, err)
		}
	}
	return b, nil
}

// otherDatabases matches database images that compose.Service.Database does not cover. A database's volumes stay local, so adding a name here would move
// the volumes of running stacks out of shared storage.
var otherDatabases = regexp.MustCompile(`/(cassandra|clickhouse(-server)?|cockroach|couchdb|elasticsearch|etcd|influxdb|meilisearch|mongodb|` +
	`mssql/server|neo4j|opensearch|percona(-server)?|prometheus|qdrant|victoria-metrics)$`)

// volumeUser collects the properties of a service that chooseStorage needs.
func (b appBuilder) volumeUser(s compose.Service, image compose.Image) volumeUser {
	runsDatabase := image.Software != "" && !s.RunsNoServer(image) // Software names the database in the image
	runsDatabase = runsDatabase || otherDatabases.MatchString(repositoryOf(s.App.Image))
	u := volumeUser{name: s.Name, rules: s.Deploy.Rules, isDatabase: s.Database || runsDatabase, nodeResources: b.pinningResources(s)}

	a := s.App
	if !s.Deploy.Global { // in a global service, the image's VOLUMEs are per replica and never shared
		a, _ = s.WithImage(image)
		b.dropCoveredImageVolumes(&a, len(s.App.Volumes))
	}
	for _, v := range a.Volumes {
		if v.Common != nil { // a volume of the stack, as opposed to a per-replica or an external one
			u.volumes = append(u.volumes, *v.Common)
		}
	}
	return u
}

// sharedFolders returns the folder of each volume in shared storage, keyed by volume key.
func (b appBuilder) sharedFolders() map[string]string {
	all := map[string]string{}
	for key, h := range b.storageChoices {
		if h.isShared {
			all[key] = path.Join(b.sharedRoot(), b.sharedFolderName(key))
		}
	}
	return all
}

// checkShared returns an error for the problems that only arise in shared storage: a global service whose replicas all write to one volume, and an
// NFS mount that hides another mount. Package compose has already rejected multiple writers with a fixed replica count.
func (b appBuilder) checkShared(s compose.Service, image compose.Image) error {
	a, _ := s.WithImage(image)
	a = compose.WithShared(a, b.sharedFolders())
	if written := b.exclusiveVolumes(s, a); s.Deploy.Global && len(written) > 0 {
		return fmt.Errorf("its replicas on all nodes would write to the volume %s. If the software allows that, say why: "+
			`volumes = { %[1]q = { share_safe = "…" } }`, b.userVolumeName(written[0]))
	}

	for _, v := range a.Container.Options.SharedVolumes {
		if at := compose.HiddenBy(a, v.Path); at != "" {
			return fmt.Errorf("on NFS, the volume at %s would hide the mount at %s. Mount one of the two elsewhere, or set %s",
				v.Path, at, b.localVolumeSnippet(b.keyOfShared(v)))
		}
	}
	return nil
}

// exclusiveVolumes returns the keys of the volumes in shared storage that the service writes to, except those for which share_safe allows several writers.
func (b appBuilder) exclusiveVolumes(s compose.Service, a renderer.App) (keys []string) {
	for _, v := range a.Container.Options.SharedVolumes {
		if key := b.keyOfShared(v); !v.ReadOnly && b.Input.WhyShareSafe(s.Name, key) == "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyOfShared returns the key in the Compose files of a volume in shared storage.
func (b appBuilder) keyOfShared(v launcher.SharedVolume) string {
	folders := b.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(folders)) {
		if folders[key] == v.Folder {
			return key
		}
	}
	return v.Key()
}

// changesSharedFolders reports whether the service mounts different folders in shared storage after the change.
func (s ServiceChange) changesSharedFolders() bool {
	return !slices.Equal(s.existing.SharedFolders, s.Want.App.Container.Options.SharedFolders())
}

// hasPortableData reports whether the service can move to another node together with its data: all of the data is in shared storage, and a second
// instance may use it at the same time.
func (s ServiceChange) hasPortableData() bool {
	isWritableElsewhere := func(p location) bool { return !p.inSharedStorage && !p.volume.ReadOnly }
	// App.Volumes has only the Incus volumes, not the folders in shared storage.
	onlyShared := len(s.Want.App.Volumes) == 0 && !slices.ContainsFunc(mountsOf(s.Want.App), isWritableElsewhere)
	return onlyShared && len(s.existing.SharedFolders) > 0 && s.canShareMounts
}

// localVolumeSnippet returns the Terraform snippet that keeps a volume out of shared storage, for use in messages.
func (b appBuilder) localVolumeSnippet(key string) string {
	return fmt.Sprintf(`volumes = { %q = { local = "…" } }`, b.userVolumeName(key))
}
