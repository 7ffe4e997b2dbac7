// Package hostpath makes the bind mounts of a new container behave as they do in Docker. It inspects each mounted path on the server through a temporary
// helper container (package toolbox), and then adapts the Incus devices: it maps file owners, includes nested file systems, and expands a folder in /dev
// into its device nodes.
//
// These adaptations never show up as a change in a plan, because an adapted device keeps its original values in the tag app.KeyOriginalValues, and an added
// device has the tag app.KeyPartOf.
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
	Paths   map[string]renderer.HostPath // the kind of each host path, by device name
	Devices map[string]map[string]string // Fit adds and replaces entries, but never modifies the inner maps
	Config  map[string]string            // includes the configuration from profiles
	Old     *inventory.Instance          // the instance that this container replaces, or nil
	Warn    func(title, format string, args ...any)
}

// Fit adapts c.Devices to the paths on the server, and creates missing folders where Docker would.
func (c Container) Fit(ctx context.Context, tools *toolbox.Toolbox) error {
	for _, name := range slices.Sorted(maps.Keys(c.Paths)) {
		fit, source := c.fitFolder, c.Devices[name]["source"]
		if c.Paths[name] == renderer.DeviceFolder {
			fit = c.fitDeviceFolder
		}
		if err := fit(ctx, tools, name); err != nil {
			return fmt.Errorf("%s: %w", source, err)
		}
	}
	return nil
}

// fitFolder adapts the disk device with the given name, after creating its source folder if necessary.
func (c Container) fitFolder(ctx context.Context, tools *toolbox.Toolbox, name string) error {
	source := c.Devices[name]["source"]
	found, err := tools.Inspect(ctx, source)

	// If the old instance mounted this path and it is missing now, a network share is probably not mounted, so don't create an empty folder.
	wasMounted := c.Old != nil && c.Old.OwnDevices[name]["source"] == source
	if errors.Is(err, toolbox.ErrMissing) && c.Paths[name] == renderer.CreatedFolder && !wasMounted {
		if err := tools.Create(ctx, source); err != nil {
			return fmt.Errorf("%w, and could not be created: %w", toolbox.ErrMissing, err)
		}
		c.Warn("Folder was created", "%s did not exist on the server. As in Docker, it is now an empty folder.", source)
		found, err = tools.Inspect(ctx, source)
	}
	if err != nil {
		return err
	}

	// FileSystems starts with the file system of the path itself, which is followed by the nested ones.
	// An old device that was not adapted did not include the nested file systems, so the service may have written into the folders on which they are
	// mounted. The new container sees those file systems there instead.
	gainsFileSystems := wasMounted && len(found.FileSystems) > 1 && c.Old.OwnDevices[name][app.KeyOriginalValues] == ""
	if gainsFileSystems && c.Old.OwnDevices[name]["readonly"] == "" {
		c.Warn("Files may be hidden", "the service now sees the file systems below %[1]s, such as %[2]s. They cover what it has written there before. "+
			"To see that, run `mount --bind %[1]s FOLDER` on the server.", source, path.Join(source, found.FileSystems[1].Path))
	}
	return c.mountTree(name, found)
}

// mountTree sets up the devices that mount a path together with all file systems below it. It uses one recursive mount if possible. Incus 7.0 can't make
// a recursive mount read-only, or map the owners (shift) of only some of its file systems, so in these cases each file system gets its own device.
//
// If the owners of a file system can't be mapped, mountTree warns, or returns an error if the container could not access the path.
func (c Container) mountTree(name string, found toolbox.Path) error {
	configured := c.Devices[name]
	privileged, readOnly := app.IsTrue(c.Config["security.privileged"]), app.IsTrue(configured["readonly"])
	// shiftValue returns "true" if the file system supports mapped owners, and otherwise "", which removes the key from the device.
	shiftValue := func(f toolbox.FileSystem) string { return map[bool]string{true: "true"}[f.CanIDMap] }

	changes := map[string]string{"shift": shiftValue(found.FileSystems[0])}
	if readOnly && configured["propagation"] == "" {
		changes["propagation"] = "private" // otherwise a file system that the server mounts later would be writable
	}
	canMapAll := !slices.ContainsFunc(found.FileSystems, func(f toolbox.FileSystem) bool { return !f.CanIDMap })
	if found.IsFolder && !readOnly && (privileged || canMapAll) { // a privileged container sees the real owners, and needs no mapping
		changes["recursive"], found.FileSystems = "true", nil // one mount covers all file systems, so the loop below has nothing to do
	}
	c.Devices[name] = app.AdaptDevice(configured, changes)

	for n, f := range found.FileSystems {
		source, mountPath := path.Join(configured["source"], f.Path), path.Join(configured["path"], f.Path)
		if n > 0 { // the first file system is mounted by the original device
			if c.isCoveredByMount(configured["path"], mountPath) {
				continue
			}
			changes["source"] = source
			changes["path"] = mountPath
			changes["shift"] = shiftValue(f)
			c.addPart(name, inventory.Patched(configured, changes))
		}

		why := fmt.Sprintf("Incus can't mount this file system (%s) with its owners here", f.Kind)
		// f.Denied is launcher.Unreadable or launcher.Unwritable if the container lacks that access without mapped owners.
		lacksNeededAccess := f.Denied == launcher.Unreadable || (f.Denied != "" && !readOnly)
		switch {
		case f.CanIDMap || privileged || c.Config["raw.idmap"] != "": // the container sees the real owners, or the user maps them
		case n == 0 && lacksNeededAccess:
			return fmt.Errorf("it would be %s, because %s. %s", f.Denied, why, c.ownersAdvice())
		case configured[app.KeyShared] == "": // no warning for shared storage, where the service itself has created the files
			c.Warn("Owners are not mapped", "%s: %s. Its files seem to belong to user 65534, and the service has the rights of any other user. %s",
				source, why, c.ownersAdvice())
		}
	}
	return nil
}

// isCoveredByMount reports whether the path at is hidden by another device that the user has mounted below folder.
func (c Container) isCoveredByMount(folder, at string) bool {
	for _, device := range c.Devices {
		if device[app.KeyPartOf] == "" && strings.HasPrefix(device["path"], folder+"/") && app.PathIsWithin(at, device["path"]) {
			return true
		}
	}
	return false
}

func (c Container) ownersAdvice() string {
	if c.Config[app.KeyService] == "" {
		return "Let all users write to it, or mount the share for the user that is root in containers (see /etc/subuid)."
	}
	return OwnersAdvice(c.Config[app.KeyService])
}

// OwnersAdvice returns instructions for letting a service see the real file owners on a network share.
func OwnersAdvice(service string) string {
	return fmt.Sprintf(`To give the service all users of the server, as Docker does, set:

  overrides = { %[1]q = { config = { "security.privileged" = "true" } } }

If the service runs as the user who owns the share, such as 1000, this is safer:

  overrides = { %[1]q = { config = { "raw.idmap" = "both 1000 1000" } } }

For the latter, if /etc/subuid and /etc/subgid have a line for root, add root:1000:1 to both.`, service)
}

// fitDeviceFolder replaces the mount of a folder in /dev with one device for each device node in the folder. A plain mount would not work, because a
// container may open only the device nodes that Incus has created.
func (c Container) fitDeviceFolder(ctx context.Context, tools *toolbox.Toolbox, name string) error {
	configured := c.Devices[name]
	pathInToolbox, err := tools.Mount(ctx, map[string]string{"source": configured["source"], "readonly": "true"})
	if err != nil {
		return err
	}

	nodes, err := tools.Run(ctx, launcher.Nodes, pathInToolbox, incus.ExecPost{})
	// Disable the configured device. nodes has the relative path of one device node per line.
	c.Devices[name] = app.AdaptDevice(configured, map[string]string{"type": "none", "source": "", "path": ""})
	for node := range strings.Lines(nodes) {
		node = strings.TrimSuffix(node, "\n")
		c.addPart(name, map[string]string{
			"type": "unix-char", "source": path.Join(configured["source"], node), "path": path.Join(configured["path"], node), "mode": "0666",
		})
	}
	return err
}

// addPart adds a device that provides one part, a file system or a device node, of the configured device named parent. The device is optional, so that
// the container still starts if that part disappears from the server.
func (c Container) addPart(parent string, device map[string]string) {
	device["required"], device[app.KeyPartOf] = "false", parent
	c.Devices[fmt.Sprintf("part.%.6x", sha256.Sum256([]byte(device["path"])))] = device
}
