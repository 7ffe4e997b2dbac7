package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file gives the agent access to NFS and SMB shares. The server can only be made to mount a share by a hook that runs when a container starts,
// but the agent is already running. So a short-lived helper container is started, whose hook mounts the share on the server. The agent attaches that
// mount like any other server folder, and the helper container is then deleted.

// shareMountRoot is the server folder below which the helper containers mount their shares.
const shareMountRoot = "/run/homelab-ops-shares"

// Sources holds the information that is needed to tell whether a folder of a backup is on a share, and to mount that share.
type Sources struct {
	app.Scope                  // the configured folders, including the one in shared storage in which a stack keeps its volumes
	Shares    []launcher.Share // the shares that the services mount, including their credentials
}

// SharesOf returns the shares that the given instances mount, for use in Sources.Shares.
func SharesOf(instances []incus.Instance) (all []launcher.Share) {
	for _, raw := range instances {
		all = append(all, lxc.SharesIn(raw.Config[renderer.RawLXCKey])...) // that key is raw.lxc, which has the mount hooks
	}
	return all
}

// shareOf returns a share whose root is exactly the given folder. It reports false if the folder is not on a share.
func (s Sources) shareOf(folder string) (launcher.Share, bool) {
	if s.IsShared(folder) { // in a stack's shared storage
		return launcher.NFSShareOf(folder) // an NFS share, unless the storage is a local path on the nodes
	}

	for _, share := range s.Shares {
		if app.PathIsWithin(folder, share.String()) {
			below := strings.TrimPrefix(folder, path.Clean(share.String()))
			share.Device = strings.TrimSuffix(share.Device, "/") + cmp.Or(below, "/")
			return share, true
		}
	}
	return launcher.Share{}, false
}

// mountHelperName returns the name of the helper container for the shares that are mounted below a folder of the agent. The name is deterministic, so
// that the cleanup after an interrupted backup can find the container.
func (a Agent) mountHelperName(folder string) string {
	return temporary.ToolboxName(fmt.Sprintf("share-%.6x", sha256.Sum256([]byte(a.Name+folder))))
}

// mountShare attaches a share to the agent at the path at.
func (a Agent) mountShare(ctx context.Context, share launcher.Share, at string) error {
	if !lxc.HasPlainOptions(share) { // the mount options, which include the password, contain a character that the hook can't pass on
		return errors.New("a secret of the share has a comma, a double quote or a line break. Choose another one on the NAS")
	}
	share.Path = path.Join(shareMountRoot, rand.Text())
	helper := a.mountHelperName(path.Dir(at))

	err := a.startMountHelper(ctx, helper, share)
	if err == nil {
		err = a.mountPaths(ctx, at, map[string]string{"source": share.Path, "path": at, "propagation": "private", "required": "false"})
	}

	ctx, stop := retry.Detached(ctx, retry.DeleteTimeout)
	defer stop()
	return errors.Join(err, a.Points.Instances.Discard(ctx, helper))
}

// startMountHelper creates and starts the helper container, which makes the server mount the share at share.Path. The container has no image. As its
// init process, it runs a copy of the agent's launcher (the provider's entry point in containers), which then only idles.
func (a Agent) startMountHelper(ctx context.Context, name string, share launcher.Share) error {
	instances := a.Points.Instances
	agent, _, err := instances.Incus.GetInstance(ctx, a.Name)
	if err != nil {
		return err
	}
	program, _, err := instances.ReadFile(ctx, a.Name, launcher.Path)
	if err != nil {
		return err
	}

	if err := instances.Discard(ctx, name); err != nil { // a killed process may have left it
		return err
	}
	post := temporary.Toolbox(name, a.Name, agent.ExpandedConfig, agent.ExpandedDevices) // the request for a container without an image
	post.Config[renderer.RawLXCKey] = strings.Join(lxc.HostMountLines(share), "\n")      // raw.lxc, with the hook that mounts the share on the server
	if _, err := instances.Create(ctx, Agent{Instance: *agent}.Node(), post, instances.Clock.Now().Add(retry.OperationTimeout)); err != nil {
		return fmt.Errorf("could not create the temporary container %s: %w", name, err)
	}
	if err := instances.PushFile(ctx, name, renderer.File{Path: launcher.Toolbox, Content: program, Mode: 0o755}); err != nil {
		return err
	}

	if err := instances.Start(ctx, name); err != nil {
		const fromCloudInit = false
		cause := cmp.Or(instances.LastOutput(ctx, name, fromCloudInit), err.Error()) // the console shows why a mount has failed
		return fmt.Errorf("the server could not mount it. Check that the NAS is up and admits the server: %s", cause)
	}
	return nil
}
