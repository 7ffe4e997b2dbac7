package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/docker/go-units"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file converts a service's volumes and tmpfs mounts. Named and anonymous volumes become Incus volumes of the stack, each identified by a short
// "volume key". Server paths are handled in hostpath.go, relative paths in folder.go, and network shares in nas.go.
//
// "Key" has two more meanings here. A Compose key is a place in the Compose file, such as "volumes.0". c.Keys holds digests of the service's settings,
// which a plan compares to detect changes.

// mount is an entry of a service's volumes.
type mount struct {
	types.ServiceVolumeConfig
	service    string // service that declares the mount; with volumes_from, this is another service
	composeKey string // Compose key for error messages, such as "volumes.0"
}

// subpath returns the mounted part of the volume with a leading slash, or "" if the whole volume is mounted.
func (m mount) subpath() string {
	if m.Volume == nil {
		return ""
	}
	return strings.TrimSuffix(path.Join("/", m.Volume.Subpath), "/")
}

// mountsOf returns the mounts of a service, including those inherited through volumes_from. A later mount replaces an earlier one at the same path.
func (c *converter) mountsOf(config types.ServiceConfig) []mount {
	var all []mount
	add := func(m mount) {
		all = append(slices.DeleteFunc(all, func(other mount) bool { return other.Target == m.Target }), m)
	}
	if step, is := c.preStartSteps[config.Name]; is {
		all = c.mountsOf(c.project.Services[step.parent])
	}
	for _, from := range config.VolumesFrom {
		name, mode, _ := strings.Cut(from, ":")
		other, known := c.project.Services[name]
		if !known {
			c.rejectIgnorable("volumes_from", "volumes_from", fmt.Sprintf("volumes_from has %q, which is not a service of the stack. "+
				"Mount an absolute path of the server in both", from))
		}
		for _, m := range c.mountsOf(other) {
			m.ReadOnly, m.composeKey = m.ReadOnly || mode == "ro", "volumes_from"
			add(m)
		}
		c.noteIgnored("volumes_from", "it shares only the volumes in the file, not those that an image declares")
	}
	for n, v := range config.Volumes {
		add(mount{v, config.Name, fmt.Sprint("volumes.", n)})
	}
	return all
}

// isTimeZone reports whether target is one of the time zone files.
func isTimeZone(target string) bool { return target == "/etc/localtime" || target == "/etc/timezone" }

// readMounts converts everything that the service mounts, including configs and secrets, and computes the digests of the copied files.
func (c *converter) readMounts() {
	for _, m := range c.mountsOf(c.config) {
		written := m.Target
		m.Target = c.canonicalPath(m.Target)
		if filepath.IsAbs(m.Source) {
			m.Source = c.restoreTilde(m.Source)
		}
		isServerPath := m.Type == types.VolumeTypeBind && path.IsAbs(m.Source)
		switch err := renderer.CheckPath(m.Target); {
		case isSocketMount(m.ServiceVolumeConfig):
			c.addSocket(m.composeKey, written, path.Clean(written))
		case isServerPath && needsDockerDaemon(m.Source):
			c.rejectIgnorable(m.composeKey, written, "it mounts "+m.Source+", which Incus doesn't have")
		case isTimeZone(m.Target) && isServerPath:
			c.addTimeZone(m)
		case m.Type == types.VolumeTypeTmpfs:
			t := renderer.Tmpfs{Path: m.Target, Options: map[string]string{}}
			if o := m.Tmpfs; o != nil {
				t.Size = int64(o.Size)
				if o.Mode != 0 {
					t.Options["mode"] = fmt.Sprintf("%04o", o.Mode)
				}
			}
			c.addTmpfs(m.composeKey, t)
			if m.ReadOnly {
				c.makeTmpfsReadOnly(t)
			}
		case isServerPath:
			c.addHostPath(m, m.Source)
		case err != nil: // the target is not a valid path for a volume
			c.reject(m.composeKey, "%s", err)
		case m.Type == types.VolumeTypeBind:
			c.addRelative(m)
		case m.Type != types.VolumeTypeVolume:
			c.rejectIgnorable(m.composeKey, written,
				"the provider mounts only volumes, folders, files and tmpfs. Copy the files into a volume with a service that ends")
		case m.Volume != nil && m.Volume.Subpath != "" && (!filepath.IsLocal(m.Volume.Subpath) || hasControlChar(m.Volume.Subpath)):
			c.reject(m.composeKey, "subpath is %q. Write a relative path inside the volume", m.Volume.Subpath)
		case m.Source == "": // an anonymous volume
			c.addVolume(m, anonymousName(m.service, m.Target), "the volume of "+m.service+" at "+m.Target, renderer.CommonVolume{})
		default:
			c.addNamed(m)
		}
	}

	c.readTmpfs()
	c.readFiles()
	stageFiles(&c.App) // files that a mount would hide are put in place at startup instead
	c.checkBelowShares()
	c.noteDatabase()
	c.keepRunVisible()

	c.Keys["files"] = ContentDigest(ContentOf(c.App))
	// A change of app.KeyContent replaces the instance. It includes ulimits because, unlike other limits, they only take effect at startup.
	c.App.Config[app.KeyContent] = digest(c.Keys["files"], c.Keys["ulimits"])
	// Making a copied file unreadable for other users, or readable again, replaces the instance too.
	for _, v := range c.App.Volumes {
		if paths := PrivatePaths(v.Common); len(paths) > 0 {
			c.Keys["modes"] = digest(c.Keys["modes"], v.Path, paths)
			c.App.Config[app.KeyContent] = digest(c.App.Config[app.KeyContent], c.Keys["modes"])
		}
	}

	c.checkReplicaWrites()
}

// VolumeKey converts a key under `volumes` to the volume key, which is the part of the Incus volume's name after the name of the stack.
func VolumeKey(key string) string { return distinctSlug(key) }

// KeysOf returns the VolumeKey of name, and the key that earlier releases gave it.
func KeysOf(name string) []string { return []string{distinctSlug(name), shortSlug(name)} }

// formerKey returns the value of renderer.CommonVolume.FormerKey for the text from which a volume key is made.
func formerKey(text string) string {
	if shortSlug(text) == distinctSlug(text) {
		return ""
	}
	return shortSlug(text)
}

// KeyPrefix returns a prefix that the VolumeKey of folder shares with the keys of all its subfolders. It returns "" for a path without ASCII letters
// or digits.
func KeyPrefix(folder string) string { return slugPrefix(asciiWords(folder)) }

// anonymousName returns the text from which the key of an anonymous volume is made.
func anonymousName(service, target string) string { return service + "-" + target }

// addNamed mounts a named volume. Depending on its top-level definition, that is an existing Incus volume, a bind mount, a network share, or a volume
// of the stack.
func (c *converter) addNamed(m mount) {
	v := c.project.Volumes[m.Source]
	options := v.DriverOpts
	switch {
	case bool(v.External):
		c.App.Volumes = append(c.App.Volumes, renderer.Volume{
			Name: freeDeviceName(c.App, shortSlug(m.Source)), Path: m.Target, Existing: v.Name, Shared: true, ReadOnly: m.ReadOnly, Subpath: m.subpath(),
		})
		c.noteOnce(NotRestored, "rollbacks don't restore the external volume %s. It is the Incus volume of that name.", v.Name)
	case isBindVolume(options) && path.IsAbs(options["device"]):
		c.addHostPath(m, options["device"]+m.subpath())
	case isBindVolume(options) && strings.HasPrefix(options["device"], "."):
		m.Source = options["device"]
		c.addRelative(m)
	case isNetworkShare(options) && cmp.Or(v.Driver, "local") == "local":
		c.addShare(m, options)
	case len(options) > 0 || (v.Driver != "" && v.Driver != "local"):
		c.reject(m.composeKey, "volume %q has a driver or options other than those for NFS and SMB. "+
			"Mount the storage on the Incus server, and write its absolute path", m.Source)
	default:
		c.noteIgnoredExcept("volume "+m.Source, "", asMap(c.rawProject["volumes"])[m.Source], "name", "driver")
		if !strings.HasPrefix(v.Name, c.Input.Name+"_") { // the file sets a name instead of the default, STACK_KEY
			c.notes.Add(noEffectNote(Ignored, "the name of volume %s counts only in this stack. Another stack gets its own volume for that name.", m.Source))
		}
		c.dockerFolders[VolumeKey(m.Source)] = c.dockerFolder(m.Source)
		c.addVolume(m, m.Source, "the volume "+m.Source, renderer.CommonVolume{Named: v.Name, Empty: m.Volume != nil && m.Volume.NoCopy})
	}
}

// addVolume mounts the stack's volume whose key is made from name. origin describes the volume's source, such as "the volume data", and is used
// to detect two different sources that map to the same key.
func (c *converter) addVolume(m mount, name, origin string, v renderer.CommonVolume) {
	key := VolumeKey(name)
	c.volumeOrigins[key] = cmp.Or(c.volumeOrigins[key], origin)
	if c.volumeOrigins[key] != origin {
		c.reject(m.composeKey, "%s and %s would both be the Incus volume %s-%s. Rename one of the two", c.volumeOrigins[key], origin, c.stackName, key)
	}

	v.Owner = c.stackName
	v.Key, v.FormerKey = key, formerKey(name)
	v.Empty = v.Empty || m.subpath() != "" // Empty: a new volume doesn't start with the files that the image has at the target
	mode := ""
	if strings.HasPrefix(origin, folderPrefix) { // the volume replaces a relative folder, such as ./data
		mode = "0777" // writable for any user, because a relative folder doesn't take its owner from the image
	}
	c.App.Volumes = append(c.App.Volumes, renderer.Volume{
		Name: freeDeviceName(c.App, key), Path: m.Target, ReadOnly: m.ReadOnly, Subpath: m.subpath(), Common: &v, Mode: mode,
	})
}

// freeDeviceName returns key as the device name for a volume, with a number appended if the name is reserved or the App already uses it.
func freeDeviceName(a renderer.App, key string) string {
	for n, name := 2, key; ; n, name = n+1, fmt.Sprintf("%s.%d", key, n) {
		if _, taken := a.Volume(name); !taken && a.Devices[name] == nil && name != "root" && name != "eth0" {
			return name
		}
	}
}

var tmpfsOption = regexp.MustCompile(`^(mode=[0-7]{3,4}|[ug]id=[0-9]{1,9})$`)

// readTmpfs converts the keys tmpfs and shm_size.
func (c *converter) readTmpfs() {
	for _, text := range c.config.Tmpfs {
		folder, options, _ := strings.Cut(text, ":")
		t := renderer.Tmpfs{Path: path.Clean(folder), Options: map[string]string{}}
		for option := range strings.SplitSeq(options, ",") {
			switch name, value, _ := strings.Cut(option, "="); {
			case name == "size":
				var err error
				t.Size, err = units.RAMInBytes(value)
				if err != nil {
					c.reject("tmpfs", "%q is not a size such as 64m", value)
				}
			case option == "ro":
				c.makeTmpfsReadOnly(t)
			case tmpfsOption.MatchString(option):
				t.Options[name] = value
			case !slices.Contains([]string{"", "rw", "exec"}, option):
				c.noteIgnored("the tmpfs option "+name, "")
			}
		}
		c.addTmpfs("tmpfs", t)
	}
	if size := c.config.ShmSize; size > 0 {
		c.addTmpfs("shm_size", renderer.Tmpfs{Path: renderer.SharedMemoryPath, Size: int64(size)})
	}
}

// addTmpfs adds a tmpfs to the App, replacing an earlier one at the same path. key is the Compose key at which errors are reported.
func (c *converter) addTmpfs(key string, t renderer.Tmpfs) {
	t.Path = c.canonicalPath(t.Path)
	if err := renderer.CheckPath(t.Path); err != nil && t.Path != renderer.SharedMemoryPath {
		c.reject(key, "%s", err)
	}
	if t.Options != nil {
		t.Options["mode"] = cmp.Or(t.Options["mode"], "1777") // as in Docker
	}
	if slices.ContainsFunc(c.App.Volumes, func(v renderer.Volume) bool { return v.Path == t.Path }) {
		c.reject(key, "%s is both a volume and a tmpfs. Remove one of the two", t.Path)
	}
	c.App.Tmpfs = append(slices.DeleteFunc(c.App.Tmpfs, func(other renderer.Tmpfs) bool { return other.Path == t.Path }), t)
}

// makeTmpfsReadOnly tells the launcher, the provider's entry point in the container, to make a tmpfs read-only, which Incus 7.0 can't do itself.
func (c *converter) makeTmpfsReadOnly(t renderer.Tmpfs) {
	c.App.Container.Options.ReadOnlyTmpfs = append(c.App.Container.Options.ReadOnlyTmpfs, resolveVarRun(t.Path))
}

// canonicalPath returns a mount's target with /var/run changed to /run, which is the form used in the hashes that detect changes. A few images don't
// link /var/run to /run, so it also records the path as written, which a new instance resolves against the actual links in its image.
func (c *converter) canonicalPath(written string) string {
	canonical := resolveVarRun(written)
	if canonical != written {
		if c.App.WrittenPaths == nil {
			c.App.WrittenPaths = renderer.WrittenPaths{}
		}
		c.App.WrittenPaths[canonical] = written
	}
	return canonical
}

// resolveVarRun replaces a leading /var/run with /run, to which it is a symbolic link in nearly all images.
func resolveVarRun(target string) string {
	if rest, below := strings.CutPrefix(target+"/", "/var/run/"); below {
		return path.Join("/run", rest)
	}
	return target
}

// keepRunVisible puts a file into /run if something is mounted below /run. Incus 7.0.2 covers an empty /run with a tmpfs, which would hide that
// mount.
func (c *converter) keepRunVisible() {
	if !isOnMount(c.App, "/run") && slices.ContainsFunc(mountPaths(c.App), func(at string) bool { return strings.HasPrefix(at, "/run/") }) {
		c.App.Files = append(c.App.Files, renderer.File{Path: renderer.KeepsRun, Secret: true}) // Secret keeps the empty file out of the hashes
	}
}
