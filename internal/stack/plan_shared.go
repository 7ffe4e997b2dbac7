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

// This file gives the services their volumes in shared_storage.

// sharedFolder returns the folder of the stack in shared storage; empty if it uses none.
func (b blueprint) sharedFolder() string {
	if b.SharedStorage == "" || b.cluster == nil || b.Node != "" {
		return ""
	}
	return path.Join(b.SharedStorage, cmp.Or(b.Network.Project, "default"), b.Input.Name)
}

// withStorageChoices returns the blueprint with the storage of each volume. facts returns what the image of a service says.
func (b blueprint) withStorageChoices(facts func(compose.Service) compose.Image) (blueprint, error) {
	if b.sharedFolder() == "" {
		return b, nil
	}

	users := each(b.Project.Services, func(s compose.Service) volumeUser { return b.volumeUser(s, facts(s)) })
	b.storageChoices = chooseStorage(users, b.Storage)
	if len(b.sharedFolders()) > 0 {
		b.Backup = b.Backup.WithShared(b.sharedFolder())
	}

	for _, s := range b.Project.Services {
		if err := b.checkShared(s, facts(s)); err != nil {
			return b, fmt.Errorf("service %q: %w", s.Name, err)
		}
	}
	return b, nil
}

// otherDatabases matches the images of those that compose.Service.Database lacks. A further name would move the volumes of running stacks.
var otherDatabases = regexp.MustCompile(`/(cassandra|clickhouse(-server)?|cockroach|couchdb|elasticsearch|etcd|influxdb|meilisearch|mongodb|` +
	`mssql/server|neo4j|opensearch|percona(-server)?|prometheus|qdrant|victoria-metrics)$`)

func (b blueprint) volumeUser(s compose.Service, image compose.Image) volumeUser {
	runsDatabase := image.Software != "" && !s.RunsNoServer(image)
	runsDatabase = runsDatabase || otherDatabases.MatchString(repositoryOf(s.App.Image))
	u := volumeUser{name: s.Name, rules: s.Deploy.Rules, database: s.Database || runsDatabase, ofServer: b.partsThatPin(s)}

	a := s.App
	if !s.Deploy.Global { // each of its replicas has its own VOLUME
		a, _ = s.WithImage(image)
		b.dropCovered(&a, len(s.App.Volumes))
	}
	for _, v := range a.Volumes {
		if v.Common != nil {
			u.volumes = append(u.volumes, *v.Common)
		}
	}
	return u
}

// sharedFolders returns the folder of each shared volume, by its key.
func (b blueprint) sharedFolders() map[string]string {
	all := map[string]string{}
	for key, h := range b.storageChoices {
		if h.shared {
			all[key] = path.Join(b.sharedFolder(), b.sharedName(key))
		}
	}
	return all
}

// checkShared refuses what only shared storage makes possible. Package compose has refused a fixed number of writers.
func (b blueprint) checkShared(s compose.Service, image compose.Image) error {
	a, _ := s.WithImage(image)
	a = compose.WithShared(a, b.sharedFolders())
	if written := b.exclusiveVolumes(s, a); s.Deploy.Global && len(written) > 0 {
		return fmt.Errorf("its replicas on all nodes would write to the volume %s. If the software allows that, say why: "+
			`volumes = { %[1]q = { share_safe = "…" } }`, b.asWritten(written[0]))
	}

	for _, v := range a.Container.Options.Shared {
		if at := compose.HiddenBy(a, v.Path); at != "" {
			return fmt.Errorf("on NFS, the volume at %s would hide the mount at %s. Mount one of the two elsewhere, or set %s",
				v.Path, at, b.localLine(b.keyOfShared(v)))
		}
	}
	return nil
}

// exclusiveVolumes returns the keys of the shared volumes to which a service writes, unless the user allows a second writer.
func (b blueprint) exclusiveVolumes(s compose.Service, a renderer.App) (keys []string) {
	for _, v := range a.Container.Options.Shared {
		if key := b.keyOfShared(v); !v.ReadOnly && b.Input.WhyShareSafe(s.Name, key) == "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// keyOfShared returns the key that a volume in shared storage has in the files.
func (b blueprint) keyOfShared(v launcher.SharedVolume) string {
	folders := b.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(folders)) {
		if folders[key] == v.Folder {
			return key
		}
	}
	return v.Key()
}

// changesSharedFolders reports whether a service gets other folders in shared storage.
func (s ServiceChange) changesSharedFolders() bool {
	return !slices.Equal(s.before.Shared, s.Want.App.Container.Options.SharedFolders())
}

// takesDataAlong reports whether all data of a service is in shared storage, and a second instance may use it.
func (s ServiceChange) takesDataAlong() bool {
	isElsewhere := func(p location) bool { return !p.shared && !p.volume.ReadOnly }
	onlyShared := len(s.Want.App.Volumes) == 0 && !slices.ContainsFunc(mountsOf(s.Want.App), isElsewhere)
	return onlyShared && len(s.before.Shared) > 0 && s.sharesSafely
}

// localLine returns the argument that keeps a volume out of shared storage.
func (b blueprint) localLine(key string) string {
	return fmt.Sprintf(`volumes = { %q = { local = "…" } }`, b.asWritten(key))
}
