package incus

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// customVolume is the type of volumes that users create. Other types belong to instances and images.
const customVolume = "custom"

// Content types of a volume.
const (
	ContentFilesystem = "filesystem"
	ContentBlock      = "block"
)

// StorageVolume is a custom volume.
type StorageVolume struct {
	Name        string            `json:"name"`
	Type        string            `json:"type"`         // "custom"
	ContentType string            `json:"content_type"` // ContentFilesystem or ContentBlock
	Description string            `json:"description"`
	Location    string            `json:"location"` // cluster member; "" if the pool is shared by all members; "none" on a standalone server
	Project     string            `json:"project"`
	Config      map[string]string `json:"config"`
	UsedBy      []string          `json:"used_by"` // URLs of instances and profiles
	CreatedAt   time.Time         `json:"created_at"`
}

// StorageVolumePut contains the changeable fields of a volume.
type StorageVolumePut struct {
	Description string            `json:"description"`
	Config      map[string]string `json:"config"`
}

// Put returns the changeable fields of the volume, to be modified and passed to UpdateStoragePoolVolume.
func (v *StorageVolume) Put() StorageVolumePut {
	return StorageVolumePut{Description: v.Description, Config: v.Config}
}

// Names selects volumes by their names.
type Names func(name string) bool

// AllNames selects all volumes. That is slow on a server with many.
var AllNames Names

// Named selects the volumes with one name.
func Named(name string) Names { return func(other string) bool { return other == name } }

// volumesPath returns the API path of a pool's custom volumes, with names appended as further segments.
func volumesPath(pool string, names ...string) string {
	return apiPath(append([]string{"storage-pools", pool, "volumes", customVolume}, names...)...)
}

// GetStoragePoolVolumes lists some custom volumes of the client's project in a pool. If the client has a target, it
// lists only the volumes on that cluster member. Concurrent callers share the requests, see sharedRead.
//
// Incus 7.0 reads all instances again for each volume of the pool, also with a filter: 160 volumes and 100 instances take it 4 s. So this
// lists only the names, and reads the volumes that match. In a cluster it can't, because only the list shows those on an offline member.
func (c *Client) GetStoragePoolVolumes(ctx context.Context, pool string, names Names) (volumes []StorageVolume, err error) {
	server, err := c.GetServer(ctx)
	if err != nil {
		return nil, err
	}

	if names != nil && !server.Environment.ServerClustered {
		found, err := c.readVolumes(ctx, pool, names)
		if !errors.Is(err, ErrNotFound) { // only the whole list tells a deleted pool from a volume that has just gone
			return found, err
		}
	}

	if _, err := c.get(ctx, call{path: volumesPath(pool), query: url.Values{"recursion": {"1"}}, target: true, shared: true}, &volumes); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(volumes, func(v StorageVolume) bool {
		isSnapshot := strings.Contains(v.Name, "/")
		return isSnapshot || (names != nil && !names(v.Name))
	}), nil
}

func (c *Client) readVolumes(ctx context.Context, pool string, names Names) (all []StorageVolume, err error) {
	links, err := c.getVolumeLinks(ctx, call{path: volumesPath(pool)})
	if err != nil {
		return nil, err
	}
	for _, link := range links {
		if !names(link.name) {
			continue
		}
		var volume StorageVolume
		if _, err := c.get(ctx, call{path: volumesPath(pool, link.name), shared: true}, &volume); err != nil {
			return nil, err
		}
		all = append(all, volume)
	}
	return all, nil
}

// volumeLink is what the URL of a volume says.
type volumeLink struct{ name, project, member string }

// getVolumeLinks reads a list of volumes without recursion. It leaves out the snapshots, which Incus 6.0 also lists.
func (c *Client) getVolumeLinks(ctx context.Context, k call) (all []volumeLink, err error) {
	links, err := sharedList[string](ctx, c, k)
	if err != nil {
		return nil, err
	}
	for _, link := range links {
		parsed, err := url.Parse(link)
		if err != nil {
			return nil, err
		}
		_, name, isCustom := strings.Cut(parsed.Path, "/volumes/"+customVolume+"/")
		if query := parsed.Query(); isCustom && !strings.Contains(name, "/") {
			all = append(all, volumeLink{name, cmp.Or(query.Get("project"), "default"), query.Get("target")})
		}
	}
	return all, nil
}

// GetStoragePoolVolume reads a custom volume and its ETag. In a cluster, the client should have a target, since several
// members may have a volume with this name.
func (c *Client) GetStoragePoolVolume(ctx context.Context, pool, name string) (*StorageVolume, string, error) {
	var volume StorageVolume
	etag, err := c.get(ctx, call{path: volumesPath(pool, name), target: true}, &volume)
	if err != nil {
		return nil, "", err
	}
	return &volume, etag, nil
}

// CreateStoragePoolVolume creates an empty custom volume. It returns ErrAlreadyExists if the name is taken.
//
// In a cluster the client must have one member as its target (UseTarget). Otherwise CreateStoragePoolVolume returns
// ErrInvalid and sends nothing. Without a target, several clients could create volumes with the same name on different
// members.
func (c *Client) CreateStoragePoolVolume(ctx context.Context, pool string, volume StorageVolume) error {
	body := struct {
		Name        string `json:"name"`
		Type        string `json:"type"`
		ContentType string `json:"content_type,omitempty"`
		StorageVolumePut
	}{volume.Name, customVolume, volume.ContentType, volume.Put().filled()}
	k := call{method: http.MethodPost, path: volumesPath(pool), body: body, target: true}
	if err := c.requireTarget(ctx, k, volume.Name); err != nil {
		return err
	}
	return c.write(ctx, k)
}

// requireTarget returns an error if the server is clustered and the client has no target.
func (c *Client) requireTarget(ctx context.Context, k call, name string) error {
	if c.target != "" {
		return nil
	}
	server, err := c.GetServer(ctx)
	if err != nil || !server.Environment.ServerClustered {
		return err
	}
	return &Error{Kind: ErrInvalid, Method: k.method, Path: k.path, Message: "volume " + name + " needs a target: in a cluster, volumes must be created on a specific member"}
}

// UpdateStoragePoolVolume replaces a custom volume's description and configuration, including its size. If etag is set
// and the volume has changed since it was read, it returns ErrPrecondition.
//
// A larger size is available at once, even to running instances. A smaller size may fail. On btrfs, a volume whose size
// is below its used space can't be written to or resized any more.
//
// UpdateStoragePoolVolume reads the volume first and keeps its volatile keys, which describe how file owners are
// mapped. If a PUT omitted them, the next start of an instance would give all files the wrong owners.
func (c *Client) UpdateStoragePoolVolume(ctx context.Context, pool, name string, put StorageVolumePut, etag string) error {
	for attempt := 1; ; attempt++ {
		volume, read, err := c.GetStoragePoolVolume(ctx, pool, name)
		if err != nil {
			return err
		}
		k := call{method: http.MethodPut, path: volumesPath(pool, name), body: put.keepingVolatile(volume.Config), etag: etag, target: true}
		if etag == "" {
			k.etag = read // a starting instance may change the volatile keys between the two requests
		}
		err = c.write(ctx, k)
		if etag == "" && errors.Is(err, ErrPrecondition) && attempt < updateAttempts {
			continue
		}
		return err
	}
}

// updateAttempts limits how often an update is tried if the volume keeps changing. It applies only if the caller passes no ETag.
const updateAttempts = 5

// keepingVolatile returns a copy of p with the volatile.* keys from config added.
func (p StorageVolumePut) keepingVolatile(config map[string]string) StorageVolumePut {
	p.Config = maps.Clone(p.filled().Config)
	for key, value := range config {
		if strings.HasPrefix(key, "volatile.") {
			p.Config[key] = value
		}
	}
	return p
}

// StorageVolumeState is the current state of a volume.
type StorageVolumeState struct {
	Usage *StorageVolumeUsage `json:"usage"` // nil if the pool's driver can't report it
}

// StorageVolumeUsage is the used space in bytes. Drivers count differently, so only volumes of the same driver are
// comparable.
type StorageVolumeUsage struct {
	Used int64 `json:"used"`
}

// GetStoragePoolVolumeState reads the current state of a custom volume.
func (c *Client) GetStoragePoolVolumeState(ctx context.Context, pool, name string) (*StorageVolumeState, error) {
	var state StorageVolumeState
	if _, err := c.get(ctx, call{path: volumesPath(pool, name, "state"), target: true}, &state); err != nil {
		return nil, err
	}
	if state.Usage != nil && state.Usage.Used <= 0 {
		state.Usage = nil // usage is unknown: Incus 6.0 reports this as -1, and 7.0 as 0
	}
	return &state, nil
}

// RenameStoragePoolVolume renames an unused custom volume. It returns ErrAlreadyExists if the name is taken.
//
// Don't call it if an instance uses the volume, even a stopped instance. Incus 6.0.4 then doesn't respond to any client
// for 30 s, since its transaction waits for a second database connection, and there is only one.
func (c *Client) RenameStoragePoolVolume(ctx context.Context, pool, name, newName string) error {
	return c.write(ctx, call{method: http.MethodPost, path: volumesPath(pool, name), body: map[string]string{"name": newName}, target: true})
}

// DeleteStoragePoolVolume deletes a custom volume with its snapshots. It returns ErrInUse if a profile or an
// instance uses the volume, even a stopped instance.
func (c *Client) DeleteStoragePoolVolume(ctx context.Context, pool, name string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: volumesPath(pool, name), target: true})
}

// filled replaces a nil Config with an empty map, so that it is encoded as {} rather than null.
func (p StorageVolumePut) filled() StorageVolumePut {
	if p.Config == nil {
		p.Config = map[string]string{}
	}
	return p
}
