// Package hostpath fits the devices of a new container to what its server has at their paths, so that it sees what it would see in Docker.
// The result is part of no hash: see app.KeyFitted.
package hostpath

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Container is a container that is about to be created.
type Container struct {
	Paths   map[string]renderer.HostPath
	Devices map[string]map[string]string // Fit changes the map, but not its elements
	Config  map[string]string            // with that of its profiles
	Old     *inventory.Instance          // nil for none
	Warn    func(title, format string, args ...any)
}

// Fit changes the devices, and creates missing folders.
func (c Container) Fit(ctx context.Context, tools *toolbox.Toolbox) error {
	for _, name := range slices.Sorted(maps.Keys(c.Paths)) {
		fit, source := c.fitFolder, c.Devices[name]["source"]
		if c.Paths[name] == renderer.DeviceFolder {
			fit = c.fitNodes
		}
		if err := fit(ctx, tools, name); err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
	}
	return nil
}

func (c Container) fitFolder(ctx context.Context, tools *toolbox.Toolbox, name string) error {
	source := c.Devices[name]["source"]
	found, err := tools.Inspect(ctx, source)
	had := c.Old != nil && c.Old.OwnDevices[name]["source"] == source // if it is missing now, a share is probably not mounted
	if errors.Is(err, toolbox.ErrMissing) && c.Paths[name] == renderer.CreatedFolder && !had {
		if err := tools.Create(ctx, source); err != nil {
			return fmt.Errorf("%w, and could not be created: %w", toolbox.ErrMissing, err)
		}
		c.Warn("Folder was created", "%s did not exist on the server. As in Docker, it is now an empty folder.", source)
		found, err = tools.Inspect(ctx, source)
	}
	if err != nil {
		return err
	}
	if had && len(found.FileSystems) > 1 && c.Old.OwnDevices[name][app.KeyFitted] == "" && c.Old.OwnDevices[name]["readonly"] == "" {
		c.Warn("Files may be hidden", "the service now sees the file systems below %[1]s, such as %[2]s. They cover what it has written there before. "+
			"To see that, run `mount --bind %[1]s FOLDER` on the server.", source, path.Join(source, found.FileSystems[1].Path))
	}
	return c.arrange(name, found)
}

// arrange mounts a path with all that is below it. Incus 7.0 has no recursive mount that is read-only, or that maps only some of its file
// systems. Each file system then gets a device.
func (c Container) arrange(name string, found toolbox.Path) error {
	written := c.Devices[name]
	privileged, readOnly := app.IsTrue(c.Config["security.privileged"]), app.IsTrue(written["readonly"])
	shift := func(f toolbox.FileSystem) string { return map[bool]string{true: "true"}[f.Maps] }
	changes := map[string]string{"shift": shift(found.FileSystems[0])}
	if readOnly && written["propagation"] == "" {
		changes["propagation"] = "private" // a later mount would be writable
	}
	if found.Folder && !readOnly && (privileged || !slices.ContainsFunc(found.FileSystems, func(f toolbox.FileSystem) bool { return !f.Maps })) {
		changes["recursive"], found.FileSystems = "true", nil
	}
	c.Devices[name] = app.Adapted(written, changes)
	for n, f := range found.FileSystems {
		source, at := path.Join(written["source"], f.Path), path.Join(written["path"], f.Path)
		if n > 0 {
			if c.covers(written["path"], at) {
				continue
			}
			changes["source"] = source
			changes["path"] = at
			changes["shift"] = shift(f)
			c.addPart(name, inventory.Patched(written, changes))
		}
		why := fmt.Sprintf("Incus can't mount this file system (%s) with its owners here", f.Kind)
		switch {
		case f.Maps || privileged || c.Config["raw.idmap"] != "":
		case n == 0 && (f.Denied == launcher.Unreadable || (f.Denied != "" && !readOnly)):
			return fmt.Errorf("it would be %s, because %s. %s", f.Denied, why, c.advice())
		case written[app.KeyShared] == "": // in shared storage, the service has created the files
			c.Warn("Owners are not mapped", "%s: %s. Its files seem to belong to user 65534, and the service has the rights of any other user. %s",
				source, why, c.advice())
		}
	}
	return nil
}

// covers reports whether the user has mounted something else over a path below a folder.
func (c Container) covers(folder, at string) bool {
	for _, device := range c.Devices {
		if device[app.KeyPartOf] == "" && strings.HasPrefix(device["path"], folder+"/") && app.Within(at, device["path"]) {
			return true
		}
	}
	return false
}

func (c Container) advice() string {
	if c.Config[app.KeyService] == "" {
		return "Let all users write to it, or mount the share for the user that is root in containers (see /etc/subuid)."
	}
	return OwnersAdvice(c.Config[app.KeyService])
}

// OwnersAdvice says how a service gets the owners of a share.
func OwnersAdvice(service string) string {
	return fmt.Sprintf(`To give the service all users of the server, as Docker does, set:

  overrides = { %[1]q = { config = { "security.privileged" = "true" } } }

If the service runs as the user who owns the share, such as 1000, this is safer:

  overrides = { %[1]q = { config = { "raw.idmap" = "both 1000 1000" } } }

For the latter, if /etc/subuid and /etc/subgid have a line for root, add root:1000:1 to both.`, service)
}

// fitNodes replaces a folder in /dev with its devices. A container may open only those that Incus has created.
func (c Container) fitNodes(ctx context.Context, tools *toolbox.Toolbox, name string) error {
	written := c.Devices[name]
	at, err := tools.Mount(ctx, map[string]string{"source": written["source"], "readonly": "true"})
	if err != nil {
		return err
	}
	nodes, err := tools.Run(ctx, launcher.Nodes, at, incus.ExecPost{})
	c.Devices[name] = app.Adapted(written, map[string]string{"type": "none", "source": "", "path": ""})
	for node := range strings.Lines(nodes) {
		node = strings.TrimSuffix(node, "\n")
		c.addPart(name, map[string]string{
			"type": "unix-char", "source": path.Join(written["source"], node), "path": path.Join(written["path"], node), "mode": "0666",
		})
	}
	return err
}

// addPart adds a device for a part of another one. The container still starts if the server loses that part.
func (c Container) addPart(of string, device map[string]string) {
	device["required"], device[app.KeyPartOf] = "false", of
	c.Devices[fmt.Sprintf("part.%.6x", sha256.Sum256([]byte(device["path"])))] = device
}
