// Package logs keeps the output of containers that run a container (OCI) image. Each replica gets a log volume with one file per run of the
// container, so that the output survives restarts and the replacement of the instance. The package also uses these files to detect crash loops.
package logs

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Incus is the part of Incus's API that the package uses.
type Incus interface {
	GetStoragePool(ctx context.Context, name string) (*incus.StoragePool, error)
	CreateStoragePoolVolume(ctx context.Context, pool string, volume incus.StorageVolume) error
	GetStoragePoolVolume(ctx context.Context, pool, name string) (*incus.StorageVolume, string, error)
	DeleteStoragePoolVolume(ctx context.Context, pool, name string) error
	ListFiles(ctx context.Context, t incus.FileTree, folder string) ([]string, error)
	FindFiles(ctx context.Context, t incus.FileTree, paths []string) (map[string]*incus.FoundFile, error)
	OpenTree(ctx context.Context, t incus.FileTree) (incus.Tree, error)
}

// Volume identifies the log volume of a replica. The zero value means that the replica has none.
type Volume struct{ Pool, Name string }

// In returns the log volume among the devices of an instance, or the zero value if there is none.
func In(devices map[string]map[string]string) Volume {
	device := devices[app.LogDevice]
	return Volume{device["pool"], device["source"]}
}

func (v Volume) tree() incus.FileTree { return incus.FileTree{Pool: v.Pool, Volume: v.Name} }

// plainName matches the project names that can be used in the hooks' shell scripts without quoting.
var plainName = regexp.MustCompile(`^[\w.-]+$`)

// Attach adds the log volume to the devices of a new container, and the LXC hooks that write the log to its config. It changes nothing if the
// container cannot have a log. config must already contain the provider's tags and raw.lxc (renderer.RawLXCKey). version becomes part of the name of
// each run's file.
//
// In a cluster, a replica has a separate log volume on each node. Such a local volume would make the evacuation of the node fail, so it is only added
// if an evacuation just stops the instance.
//
// The hooks are shell scripts that LXC runs on the server, as root; see hooks.go.
func Attach(target site.Site, config map[string]string, devices map[string]map[string]string, version string) {
	tags, _, _ := app.ParseTags(config)
	v := Volume{rootPool(target, devices), app.LogVolume(tags.App, tags.Replica)}
	// The hooks can't be used if raw.lxc already configures the console, or if the project's name would need quoting.
	canUseHooks := !strings.Contains(config[renderer.RawLXCKey], "lxc.console.") && plainName.MatchString(target.Project)
	staysOnNode := true
	if target.Mode == fleet.Cluster {
		node := config["environment.HOMELABOPS_NODE"]
		v.Name = app.LogVolumeOn(node, tags.App, tags.Replica)
		staysOnNode = node != "" && config["cluster.evacuate"] == "stop"
	}
	canUseVolume := staysOnNode && target.Server.HasExtension("custom_volume_sftp") && target.Rules.AllowsAnyVolume() && v.Pool != ""
	if !canUseHooks || !canUseVolume {
		return
	}

	// Incus prefixes the volume's folder with the project that the volume belongs to.
	project := "default"
	if app.IsTrue(target.Rules.Config["features.storage.volumes"]) {
		project = target.Project
	}

	// size is the limit of the log file. It is generous if the container's watcher process keeps the file short, and small otherwise.
	size := watchedSize
	devices[app.LogDevice] = map[string]string{"type": "disk", "pool": v.Pool, "source": v.Name, "path": launcher.LogFolder}
	if !mayRotate(target, config) {
		size = unwatchedSize
		devices[app.LogDevice]["readonly"] = "true"
	}

	// Insert the hooks after the first line, which must stay first: package renderer recognizes the provider's raw.lxc by it.
	first, rest, _ := strings.Cut(config[renderer.RawLXCKey], "\n")
	config[renderer.RawLXCKey] = first + "\n" + hookLines(size, project+"_"+v.Name, tags.Generation, version) + "\n" + rest
}

// mayRotate reports whether an instance keeps its own log short, and so gets write access to its log volume. That is the job of the watcher, a process of
// the launcher (the provider's wrapper around the container's program), or of a job's launcher. A privileged container never gets write access: its root
// user is the server's root, and could replace the files that the hooks use.
func mayRotate(target site.Site, config map[string]string) bool {
	expanded, _ := target.Expand(renderer.Spec{Config: config})
	settings, _ := launcher.Parse(config[launcher.Key])
	return (settings.HasWatcher || settings.Job != nil) && !app.IsTrue(expanded["security.privileged"])
}

// rootPool returns the storage pool of an instance's root disk, which may come from a profile.
func rootPool(target site.Site, own map[string]map[string]string) string {
	_, devices := target.Expand(renderer.Spec{Devices: own})
	for _, device := range devices {
		if device["type"] == "disk" && device["path"] == "/" {
			return device["pool"]
		}
	}
	return ""
}

// Provide creates the log volume for a new instance, unless it still exists from an earlier instance. The volume belongs to the server's root user,
// so that no container can add, replace or remove a file that the hooks use.
func Provide(ctx context.Context, server Incus, post incus.InstancesPost) error {
	v, owner := In(post.Devices), post.Config[app.KeyApp]
	if v == (Volume{}) {
		return nil
	}

	existing, _, err := server.GetStoragePoolVolume(ctx, v.Pool, v.Name)
	switch {
	case err == nil && (existing.Config[app.KeyLog] == "" || existing.Config[app.KeyApp] != owner):
		return fmt.Errorf("%w: volume %s in pool %s has the name that the log needs. Rename that volume", inventory.ErrExists, v.Name, v.Pool)
	case !errors.Is(err, incus.ErrNotFound): // the log volume exists (err is nil), or the request has failed
		return err
	}

	pool, err := server.GetStoragePool(ctx, v.Pool)
	if err != nil {
		return err
	}
	config := map[string]string{
		app.KeyFormat: app.FormatTag, app.KeyLog: "true", app.KeyApp: owner, app.KeyRetain: "false", "security.unmapped": "true", "security.shifted": "false",
	}
	if !slices.Contains([]string{"dir", "btrfs", "zfs"}, pool.Driver) {
		config["size"] = "320MiB" // instead of the default of 10 GiB; XFS needs at least 300 MB
	}
	volume := incus.StorageVolume{Name: v.Name, ContentType: incus.ContentFilesystem, Description: "Output of " + owner, Config: config}
	if err := server.CreateStoragePoolVolume(ctx, v.Pool, volume); !errors.Is(err, incus.ErrAlreadyExists) {
		return err
	}
	return nil
}

// DeleteUnused deletes the given log volumes, except for those that an instance of the App still uses. Volumes that are left behind after an error
// are deleted when the App is destroyed.
func DeleteUnused(ctx context.Context, server Incus, volumes []Volume, current inventory.App) error {
	done := map[Volume]bool{{}: true} // volumes to skip, starting with the zero Volume
	for _, i := range current.Instances() {
		done[In(i.Devices)] = true
	}
	var errs []error
	for _, v := range volumes {
		if done[v] {
			continue
		}
		done[v] = true
		if err := server.DeleteStoragePoolVolume(ctx, v.Pool, v.Name); !errors.Is(err, incus.ErrNotFound) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
