package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// An agent has a folder of the server only while it uses it. So it sees the disk that is mounted there now, and keeps none busy.

// Errors of Agent.MountFolder.
var (
	ErrNoFolder = errors.New("it does not exist on the server, or is not a folder")
	ErrNoOwners = errors.New("its owners can't be mapped into a container, as with most FUSE mounts and the paths of a restricted project")
)

var unusual = regexp.MustCompile(`[^A-Za-z0-9]+`)

// FolderName returns the name that a folder of the server has in a backup. The name of a volume has no dot.
func FolderName(source string) string {
	readable := strings.Trim(unusual.ReplaceAllString(source, "-"), "-")
	return fmt.Sprintf("folder.%.80s.%.3x", readable, sha256.Sum256([]byte(source)))
}

// MountFolder attaches a folder of the server with its owners, and with the file systems below it. Each of these gets a device: Incus 7.0 leaves
// them out if it maps the owners of a recursive mount in a running container.
func (a Agent) MountFolder(ctx context.Context, from Sources, source, at string, readOnly bool) error {
	if share, is := from.shareOf(source); is {
		share.ReadOnly = readOnly
		return a.mountShare(ctx, share, at)
	}

	if err := a.mountPaths(ctx, at, map[string]string{"source": source, "path": at, "recursive": "true"}); err != nil {
		return err
	}
	points, err := mount.Below(ctx, a.Points.Instances.Incus, a.Name, at)
	if err != nil {
		return err
	}
	var devices []map[string]string
	for _, p := range points {
		devices = append(devices, map[string]string{
			"source": path.Join(source, p.Path), "path": path.Join(at, p.Path), "readonly": strconv.FormatBool(readOnly),
			"shift": strconv.FormatBool(!launcher.IsShareKind(p.Kind)), "propagation": "private", "required": "false",
		})
	}

	err = a.mountPaths(ctx, at, devices...)
	if !errors.Is(err, ErrNoOwners) || !from.IsShared(source) {
		return err
	}
	for _, device := range devices { // the services have it that way too
		delete(device, "shift")
	}
	return a.mountPaths(ctx, at, devices...)
}

// mountPaths replaces the folders that the agent has at a path. A killed process may have left some.
func (a Agent) mountPaths(ctx context.Context, at string, disks ...map[string]string) error {
	if err := a.UnmountFolders(ctx, at); err != nil {
		return err
	}
	err := a.editDevices(ctx, func(devices map[string]map[string]string) {
		for _, disk := range disks {
			disk["type"] = "disk"
			devices[fmt.Sprintf("server.%.6x", sha256.Sum256([]byte(disk["path"])))] = disk
		}
	})
	switch text := fmt.Sprint(err); { // Incus has no codes for the errors of devices
	case strings.Contains(text, "Missing source path"), strings.Contains(text, "recursive option is only supported"):
		return ErrNoFolder
	case strings.Contains(text, "idmapping abilities"), strings.Contains(text, `"shift" property`):
		return ErrNoOwners
	}
	return err
}

// MountRepository attaches the folder of the repository at LocalFolder. It does nothing if the server lacks it: the device is optional, so that
// the agent also starts after a power cut without its disk.
func (a Agent) MountRepository(ctx context.Context) error {
	device := map[string]string{"source": path.Clean(a.Settings.Folder()), "path": LocalFolder, "shift": "true", "required": "false"}
	err := a.mountPaths(ctx, LocalFolder, device)
	if errors.Is(err, ErrNoOwners) {
		delete(device, "shift")
		err = a.mountPaths(ctx, LocalFolder, device)
	}
	return err
}

// UnmountFolders detaches the folders of the server that the agent has at a path, or below it.
func (a Agent) UnmountFolders(ctx context.Context, below string) error {
	return a.editDevices(ctx, func(devices map[string]map[string]string) {
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
			return app.IsHostPath(device) && app.Within(device["path"], below)
		})
	})
}

func (a Agent) editDevices(ctx context.Context, edit func(map[string]map[string]string)) error {
	return retry.WhileTemporary(ctx, a.Points.Instances.Clock, func() error { return a.Points.Volumes.EditDevices(ctx, a.Name, edit) })
}

// Transfer is the restore of one Folder. Its files first go to a hidden folder in each file system of the target, and are then moved to their
// places. So it can continue after a break, and still never overwrites a file. Its JSON names are part of app.Format.
type Transfer struct {
	Mount string `json:"mount"` // where the agent has the target
	Below string `json:"below"` // the path of the target in that mount
	Owner string `json:"owner"` // who restores it

	ID     string `json:"id"`
	From   string `json:"from"`   // the owner in the backup
	Folder string `json:"folder"` // see Folder
}

func (t Transfer) text() string {
	text, _ := json.Marshal(t) // can't fail for strings
	return string(text)
}

// Vacant reports whether the target has no files, or has the download of an unfinished transfer.
func (a Agent) Vacant(ctx context.Context, t Transfer) (vacant bool, err error) {
	err = Agents{a}.ask(ctx, &vacant, "vacant", t.text())
	return vacant, err
}

// Fetch downloads the files that the target lacks, and lists the metadata that they don't get. After a DamageError, Publish gives what there is.
func (a Agent) Fetch(ctx context.Context, t Transfer) (omitted []byte, err error) {
	return a.Run(ctx, "fetch", t.text())
}

// Publish ends a transfer.
func (a Agent) Publish(ctx context.Context, t Transfer) error {
	_, err := a.Run(ctx, "publish", t.text())
	return err
}
