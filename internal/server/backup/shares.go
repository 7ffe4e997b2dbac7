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

// Only the start of a container can make the server mount a share, and an agent keeps running. So a lender starts for a moment, while the agent
// gets the share like a folder of the server.

// lentShares is the folder of the server in which lenders have their shares.
const lentShares = "/run/homelab-ops-shares"

// Sources tells which folders of a backup are on shares.
type Sources struct {
	app.Scope
	Shares []launcher.Share // of the services, with their logins
}

// SharesOf returns Sources.Shares for some instances.
func SharesOf(instances []incus.Instance) (all []launcher.Share) {
	for _, raw := range instances {
		all = append(all, lxc.SharesIn(raw.Config[renderer.SignalKey])...)
	}
	return all
}

// shareOf returns the share that has exactly a folder.
func (s Sources) shareOf(folder string) (launcher.Share, bool) {
	if s.IsShared(folder) {
		return launcher.Export(folder)
	}

	for _, share := range s.Shares {
		if app.Within(folder, share.String()) {
			below := strings.TrimPrefix(folder, path.Clean(share.String()))
			share.Device = strings.TrimSuffix(share.Device, "/") + cmp.Or(below, "/")
			return share, true
		}
	}
	return launcher.Share{}, false
}

// lenderName returns the name of the lender for the mounts in a folder of the agent.
func (a Agent) lenderName(folder string) string {
	return temporary.ToolboxName(fmt.Sprintf("share-%.6x", sha256.Sum256([]byte(a.Name+folder))))
}

func (a Agent) mountShare(ctx context.Context, share launcher.Share, at string) error {
	if !lxc.HasPlainOptions(share) {
		return errors.New("a secret of the share has a comma, a double quote or a line break. Choose another one on the NAS")
	}
	share.Path = path.Join(lentShares, rand.Text())
	lender := a.lenderName(path.Dir(at))

	err := a.startLender(ctx, lender, share)
	if err == nil {
		err = a.mountPaths(ctx, at, map[string]string{"source": share.Path, "path": at, "propagation": "private", "required": "false"})
	}

	ctx, stop := retry.Detached(ctx, retry.DeleteTimeout)
	defer stop()
	return errors.Join(err, a.Points.Instances.Discard(ctx, lender))
}

func (a Agent) startLender(ctx context.Context, name string, share launcher.Share) error {
	instances := a.Points.Instances
	own, _, err := instances.Incus.GetInstance(ctx, a.Name)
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
	post := temporary.Toolbox(name, a.Name, own.ExpandedConfig, own.ExpandedDevices)
	post.Config[renderer.SignalKey] = strings.Join(lxc.LendLines(share), "\n")
	if _, err := instances.Create(ctx, Agent{Instance: *own}.Node(), post, instances.Clock.Now().Add(retry.OperationTimeout)); err != nil {
		return fmt.Errorf("could not create the temporary container %s: %w", name, err)
	}
	if err := instances.PushFile(ctx, name, renderer.File{Path: launcher.Toolbox, Content: program, Mode: 0o755}); err != nil {
		return err
	}

	if err := instances.Start(ctx, name); err != nil {
		cause := cmp.Or(instances.LastOutput(ctx, name, false), err.Error())
		return fmt.Errorf("the server could not mount it. Check that the NAS is up and admits the server: %s", cause)
	}
	return nil
}
