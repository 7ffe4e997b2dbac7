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

// This file attaches folders of the server to the agent's container, and restores files into them. A folder is attached only while the agent uses it,
// so that the agent always sees the disk that is currently mounted there, and does not keep that disk busy.

// Errors of Agent.MountFolder.
var (
	ErrNoFolder = errors.New("it does not exist on the server, or is not a folder")
	ErrNoOwners = errors.New("its owners can't be mapped into a container, as with most FUSE mounts and the paths of a restricted project")
)

var nonAlphanumeric = regexp.MustCompile(`[^A-Za-z0-9]+`)

// FolderName returns the name under which a server folder is stored in a backup. The name contains dots, so it cannot collide with the name of a
// volume.
func FolderName(source string) string {
	readable := strings.Trim(nonAlphanumeric.ReplaceAllString(source, "-"), "-")
	return fmt.Sprintf("folder.%.80s.%.3x", readable, sha256.Sum256([]byte(source)))
}

// MountFolder attaches the server folder source at the path at in the agent, preserving file ownership and including the file systems that are
// mounted below the folder. Each of those file systems gets its own device, because Incus 7.0 omits them when it adds a recursive, ID-mapped mount to
// a running container.
func (a Agent) MountFolder(ctx context.Context, from Sources, source, at string, readOnly bool) error {
	if share, isShare := from.shareOf(source); isShare { // the folder is on an NFS or SMB share
		share.ReadOnly = readOnly
		return a.mountShare(ctx, share, at)
	}

	// Mount the folder recursively first, only to discover the file systems below it.
	if err := a.mountPaths(ctx, at, map[string]string{"source": source, "path": at, "recursive": "true"}); err != nil {
		return err
	}
	mountPoints, err := mount.Below(ctx, a.Points.Instances.Incus, a.Name, at)
	if err != nil {
		return err
	}
	var devices []map[string]string
	for _, p := range mountPoints {
		devices = append(devices, map[string]string{
			"source": path.Join(source, p.Path), "path": path.Join(at, p.Path), "readonly": strconv.FormatBool(readOnly),
			// shift maps the file owners into the container. It is left off for NFS and SMB.
			"shift": strconv.FormatBool(!launcher.IsShareKind(p.Kind)), "propagation": "private", "required": "false",
		})
	}

	err = a.mountPaths(ctx, at, devices...)
	isInSharedStorage := from.IsShared(source) // the folder in which a stack keeps its volumes for all nodes
	if !errors.Is(err, ErrNoOwners) || !isInSharedStorage {
		return err
	}
	for _, device := range devices { // mount without ID mapping, as the stack's services do
		delete(device, "shift")
	}
	return a.mountPaths(ctx, at, devices...)
}

// mountPaths attaches disks to the agent. It first detaches all server folders at or below the path at, which a killed process may have left.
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
	switch text := fmt.Sprint(err); { // Incus has no error codes for devices
	case strings.Contains(text, "Missing source path"), strings.Contains(text, "recursive option is only supported"):
		return ErrNoFolder
	case strings.Contains(text, "idmapping abilities"), strings.Contains(text, `"shift" property`):
		return ErrNoOwners
	}
	return err
}

// MountRepository attaches the repository's folder at LocalFolder. It mounts nothing if the folder does not exist on the server. The device is
// optional so that the agent can still start if the repository's disk is missing after a power cut.
func (a Agent) MountRepository(ctx context.Context) error {
	device := map[string]string{"source": path.Clean(a.Settings.Folder()), "path": LocalFolder, "shift": "true", "required": "false"}
	err := a.mountPaths(ctx, LocalFolder, device)
	if errors.Is(err, ErrNoOwners) { // try again without ID mapping
		delete(device, "shift")
		err = a.mountPaths(ctx, LocalFolder, device)
	}
	return err
}

// UnmountFolders detaches all server folders that are mounted in the agent at or below a path.
func (a Agent) UnmountFolders(ctx context.Context, below string) error {
	return a.editDevices(ctx, func(devices map[string]map[string]string) {
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool {
			return app.IsHostPath(device) && app.PathIsWithin(device["path"], below)
		})
	})
}

func (a Agent) editDevices(ctx context.Context, edit func(map[string]map[string]string)) error {
	return retry.WhileTemporary(ctx, a.Points.Instances.Clock, func() error { return a.Points.Volumes.EditDevices(ctx, a.Name, edit) })
}

// Transfer describes the restore of one folder of a backup. The files are first downloaded into a hidden staging folder on each file system of the
// target (Agent.Fetch), and then moved into place (Agent.Publish). This allows an interrupted restore to resume without ever overwriting a file.
// Agents of other releases read its JSON names, so they must not change.
type Transfer struct {
	Mount string `json:"mount"` // path in the agent of the mount that contains the target
	Below string `json:"below"` // path of the target within that mount
	Owner string `json:"owner"` // the owner for which the folder is restored

	ID     string `json:"id"`     // ID of the backup
	From   string `json:"from"`   // the owner's name in the backup
	Folder string `json:"folder"` // the folder's name in the backup, from FolderName
}

func (t Transfer) toJSON() string {
	text, _ := json.Marshal(t) // can't fail for strings
	return string(text)
}

// IsTargetVacant reports whether the target contains no files, or contains the download of an unfinished transfer.
func (a Agent) IsTargetVacant(ctx context.Context, t Transfer) (vacant bool, err error) {
	err = Agents{a}.queryAny(ctx, &vacant, "vacant", t.toJSON())
	return vacant, err
}

// Fetch downloads the files that are missing from the target, and returns a list of the metadata that could not be restored. After a DamageError,
// Publish can still be called for the files that were recovered.
func (a Agent) Fetch(ctx context.Context, t Transfer) (omitted []byte, err error) {
	return a.Run(ctx, "fetch", t.toJSON())
}

// Publish completes a transfer by moving the downloaded files into place.
func (a Agent) Publish(ctx context.Context, t Transfer) error {
	_, err := a.Run(ctx, "publish", t.toJSON())
	return err
}
