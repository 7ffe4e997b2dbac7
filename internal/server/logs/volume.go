// Package logs gives each replica of a container image a volume with its output, which outlives restarts and instances.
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

// Volume is the log of a replica. The zero value is no log.
type Volume struct{ Pool, Name string }

// In returns the log among the devices of an instance.
func In(devices map[string]map[string]string) Volume {
	device := devices[app.LogDevice]
	return Volume{device["pool"], device["source"]}
}

func (v Volume) tree() incus.FileTree { return incus.FileTree{Pool: v.Pool, Volume: v.Name} }

var plainName = regexp.MustCompile(`^[\w.-]+$`)

// Attach makes a new container write to the log of its replica, if it can have one. config has the tags and raw.lxc. version is for
// the mark of each start.
//
// In a cluster, each node has its own log. Such a volume would make an evacuation fail, unless that only stops the instance.
func Attach(at site.Site, config map[string]string, devices map[string]map[string]string, version string) {
	tags, _, _ := app.ParseTags(config)
	v := Volume{rootPool(at, devices), app.LogVolume(tags.App, tags.Replica)}
	takesHooks := !strings.Contains(config[renderer.SignalKey], "lxc.console.") && plainName.MatchString(at.Project)
	staysOnNode := true
	if at.Mode == fleet.Cluster {
		node := config["environment.HOMELABOPS_NODE"]
		v.Name = app.LogVolumeOn(node, tags.App, tags.Replica)
		staysOnNode = node != "" && config["cluster.evacuate"] == "stop"
	}
	takesVolume := staysOnNode && at.Server.HasExtension("custom_volume_sftp") && at.Rules.AllowsAnyVolume() && v.Pool != ""
	if !takesHooks || !takesVolume {
		return
	}
	project := "default"
	if app.IsTrue(at.Rules.Config["features.storage.volumes"]) {
		project = at.Project
	}

	size := watchedSize
	devices[app.LogDevice] = map[string]string{"type": "disk", "pool": v.Pool, "source": v.Name, "path": launcher.LogFolder}
	if !mayRotate(at, config) {
		size = unwatchedSize
		devices[app.LogDevice]["readonly"] = "true"
	}

	first, rest, _ := strings.Cut(config[renderer.SignalKey], "\n") // package renderer knows the value by its first line
	config[renderer.SignalKey] = first + "\n" + lines(size, project+"_"+v.Name, tags.Generation, version) + "\n" + rest
}

// mayRotate reports whether an instance may write to its log. The root of a privileged one would own the folder in which the hooks work.
func mayRotate(at site.Site, config map[string]string) bool {
	expanded, _ := at.Expand(renderer.Spec{Config: config})
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.Watched && !app.IsTrue(expanded["security.privileged"])
}

func rootPool(at site.Site, own map[string]map[string]string) string {
	_, devices := at.Expand(renderer.Spec{Devices: own})
	for _, device := range devices {
		if device["type"] == "disk" && device["path"] == "/" {
			return device["pool"]
		}
	}
	return ""
}

// Provide creates the volume that a new instance needs, unless an earlier instance has left it. It belongs to the server's root, so no
// container can add, replace or remove a file that the hooks use.
func Provide(ctx context.Context, server Incus, post incus.InstancesPost) error {
	v, owner := In(post.Devices), post.Config[app.KeyApp]
	if v == (Volume{}) {
		return nil
	}
	have, _, err := server.GetStoragePoolVolume(ctx, v.Pool, v.Name)
	switch {
	case err == nil && (have.Config[app.KeyLog] == "" || have.Config[app.KeyApp] != owner):
		return fmt.Errorf("%w: volume %s in pool %s has the name that the log needs. Rename that volume", inventory.ErrExists, v.Name, v.Pool)
	case !errors.Is(err, incus.ErrNotFound):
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
		config["size"] = "320MiB" // instead of 10 GiB. XFS needs 300 MB.
	}
	volume := incus.StorageVolume{Name: v.Name, ContentType: incus.ContentFilesystem, Description: "Output of " + owner, Config: config}
	if err := server.CreateStoragePoolVolume(ctx, v.Pool, volume); !errors.Is(err, incus.ErrAlreadyExists) {
		return err
	}
	return nil
}

// DeleteUnused deletes those of the volumes that no instance of an App has. Destroy deletes what an error leaves.
func DeleteUnused(ctx context.Context, server Incus, volumes []Volume, now inventory.App) error {
	done := map[Volume]bool{{}: true}
	for _, i := range now.Instances() {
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
