package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// reachable returns the address at which a server reaches itself, given its core.https_address.
func reachable(listens string) string {
	if listens == "" {
		return ""
	}
	host, port, err := net.SplitHostPort(listens)
	if err != nil {
		host, port = strings.Trim(listens, "[]"), "8443"
	}
	if host == "" || host == "localhost" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

func refuse(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// Check returns inventory.ErrRefused if the server can't run the agents.
func (b Backup) Check(ctx context.Context) error {
	_, err := b.checkedSites(ctx, false)
	return err
}

func (b Backup) checkedSites(ctx context.Context, isNew bool) ([]site, error) {
	sites, err := b.sites(ctx)
	if err != nil || len(sites) == 0 {
		return nil, err
	}
	if len(sites) > 1 && b.Settings.Folder() != "" {
		return nil, refuse("each node of a cluster would have its own folder %s. Use a repository on the network", b.Settings.Folder())
	}
	for _, s := range sites {
		if isNew && len(s.agents) > 0 && s.agents[0].Settings.Repository != b.Settings.Repository && s.agents[0].Config[app.KeyPhase] == string(app.Active) {
			return nil, fmt.Errorf("%w: a backup of this name has the repository %s. Choose another name", inventory.ErrExists, s.agents[0].Settings.Repository)
		}
	}
	return sites, checkSites(ctx, b.Engine, sites)
}

// checkSites returns inventory.ErrRefused if an agent could not reach Incus, or could reach too much.
func checkSites(ctx context.Context, e *rollout.Engine, sites []site) error {
	for _, s := range sites {
		if err := s.checkAddress(); err != nil {
			return err
		}
	}
	if len(sites) == 0 {
		return nil
	}
	return sites[0].checkLockProject(ctx, e)
}

// checkFolder refuses a new repository whose folder is missing. Its disk may not be mounted, so a new folder could be on the disk of the data.
func (b Backup) checkFolder(ctx context.Context, s site) error {
	folder := b.Settings.Folder()
	if folder == "" || s.hasUsed(b.Settings.Repository) {
		return nil
	}
	want, err := b.request(s, backup.Secrets{})
	if err != nil {
		return b.installer().failure("start its agent", err)
	}
	at, err := b.Engine.HostLike(ctx, []plan.Request{want})
	if err != nil {
		return b.installer().failure("start its agent", err)
	}

	devices := map[string]map[string]string{"root": at.Root(), "repository": {"type": "disk", "source": path.Clean(folder), "path": backup.LocalFolder}}
	if missing, _ := b.Engine.Instances().MissingHostPath(ctx, at.Node, at.Config, devices); missing == "" {
		return nil
	}

	advice := "Mount its disk, and apply again. For a new repository, first run on the server:\n  " + shellquote.Join("mkdir", "-p", folder)
	if server, err := b.Engine.Incus.GetServer(ctx); err == nil && server.IsIncusOS() {
		advice = "IncusOS has no shell with which to create a folder. Use a repository on another machine, such as a rest-server, SFTP or S3."
	}
	return &rollout.Failure{
		Kind: inventory.ErrRefused, App: b.Settings.Name, Doing: "open its repository", Cause: fmt.Errorf("the server has no folder %s", folder),
		Now: []string{"Nothing was changed."}, Advice: advice,
	}
}

func (s site) checkAddress() error {
	switch host, _, _ := net.SplitHostPort(s.settings.Address); {
	case s.settings.Address == "":
		return refuse("the agent needs the server's HTTPS API. Run `incus config set core.https_address=127.0.0.1:8443` on the server. " +
			"If that key is set, this client is restricted: only an administrator can add the agent's certificate")
	case net.ParseIP(host) == nil:
		return refuse("core.https_address has the name %q, but the agent needs an IP address. Run `incus config set core.https_address=:8443`", host)
	}
	return nil
}

// checkLockProject keeps the access to the locks from being a way out of a restricted project.
func (s site) checkLockProject(ctx context.Context, e *rollout.Engine) error {
	own, locks := s.settings.Project, s.settings.LockProject
	restricted := map[string]bool{}
	for _, name := range []string{own, locks} {
		project, err := e.Incus.GetProject(ctx, name)
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
		restricted[name] = err == nil && app.IsTrue(project.Config["restricted"])
	}
	if restricted[own] && !restricted[locks] {
		return refuse("the agent needs the locks in project %[1]q, which lacks the restrictions of project %[2]q. "+
			"Set lock_project = %[2]q in the provider configuration", locks, own)
	}
	return nil
}
