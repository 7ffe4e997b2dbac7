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

// This file checks that the server can run an agent: the agent must be able to reach the Incus API, its certificate must not bypass the restrictions of
// its project, and a backup's repository must be usable.

// localAPIAddress returns the address at which a server can reach its own API, given its setting core.https_address. It returns "" if the setting is
// empty.
func localAPIAddress(httpsAddress string) string {
	if httpsAddress == "" {
		return ""
	}
	host, port, err := net.SplitHostPort(httpsAddress)
	if err != nil {
		host, port = strings.Trim(httpsAddress, "[]"), "8443" // the default port of Incus
	}
	if host == "" || host == "localhost" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// validationError returns an error that matches inventory.ErrRefused.
func validationError(format string, args ...any) error { return inventory.Refusal(format, args...).Err }

// Check returns inventory.ErrRefused if the server can't run the agents.
func (b Backup) Check(ctx context.Context) error {
	const isNew = false // only Apply rejects a name that is in use
	_, err := b.validatedPlacements(ctx, isNew)
	return err
}

// validatedPlacements returns the agents' placements (one for each node), or an error if the backup can't be deployed. If isNew is set, it also rejects
// the name of an existing backup that uses another repository.
func (b Backup) validatedPlacements(ctx context.Context, isNew bool) ([]placement, error) {
	placements, err := b.placements(ctx)
	if err != nil || len(placements) == 0 {
		return nil, err
	}

	if len(placements) > 1 && b.Settings.Folder() != "" { // the repository is a folder of the server
		return nil, validationError("each node of a cluster would have its own folder %s. Use a repository on the network", b.Settings.Folder())
	}

	for _, p := range placements {
		createsOverOtherRepository := isNew && len(p.existingAgents) > 0 && p.existingAgents[0].Settings.Repository != b.Settings.Repository
		if createsOverOtherRepository && p.existingAgents[0].Config[app.KeyPhase] == string(app.Active) {
			return nil, fmt.Errorf("%w: a backup of this name has the repository %s. Choose another name", inventory.ErrExists,
				p.existingAgents[0].Settings.Repository)
		}
	}
	return placements, checkAPIAccess(ctx, b.Engine, placements)
}

// checkAPIAccess returns inventory.ErrRefused if an agent could not reach the Incus API, or would get more access than its project allows.
func checkAPIAccess(ctx context.Context, e *rollout.Engine, placements []placement) error {
	for _, p := range placements {
		if err := p.checkAddress(); err != nil {
			return err
		}
	}
	if len(placements) == 0 {
		return nil
	}
	return placements[0].checkLockProject(ctx, e) // all placements have the same projects
}

// checkRepositoryFolder rejects a new local repository whose folder doesn't exist on the server. The folder is not created automatically: its disk may
// just not be mounted, and the backups could then end up on the same disk as the data.
func (b Backup) checkRepositoryFolder(ctx context.Context, p placement) error {
	folder := b.Settings.Folder()
	if folder == "" || p.hasUsedRepository(b.Settings.Repository) {
		return nil
	}

	// Incus has no API for the files of the host, so MissingHostPath asks it to validate an instance that has the folder as a disk. That instance takes
	// its node and its settings from the agent's request, which therefore needs no secrets.
	want, err := b.request(p, backup.Secrets{})
	if err != nil {
		return b.installer().failure("start its agent", err)
	}
	host, err := b.Engine.ToolboxHostFor(ctx, []plan.Request{want})
	if err != nil {
		return b.installer().failure("start its agent", err)
	}

	devices := map[string]map[string]string{"root": host.Root(), "repository": {"type": "disk", "source": path.Clean(folder), "path": backup.LocalFolder}}
	if missing, _ := b.Engine.Instances().MissingHostPath(ctx, host.Node, host.Config, devices); missing == "" {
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

// checkAddress returns an error unless the server's HTTPS API listens on an IP address.
func (p placement) checkAddress() error {
	switch host, _, _ := net.SplitHostPort(p.settings.Address); {
	case p.settings.Address == "":
		return validationError("the agent needs the server's HTTPS API. Run `incus config set core.https_address=127.0.0.1:8443` on the server. " +
			"If that key is set, this client is restricted: only an administrator can add the agent's certificate")
	case net.ParseIP(host) == nil:
		return validationError("core.https_address has the name %q, but the agent needs an IP address. Run `incus config set core.https_address=:8443`", host)
	}
	return nil
}

// checkLockProject returns an error if the agent's project is restricted and the project that stores the locks is not. The agent's certificate covers
// both projects, so the second one would be a way around the restrictions.
func (p placement) checkLockProject(ctx context.Context, e *rollout.Engine) error {
	own, locks := p.settings.Project, p.settings.LockProject
	restricted := map[string]bool{}
	for _, name := range []string{own, locks} {
		project, err := e.Incus.GetProject(ctx, name)
		if err != nil && !errors.Is(err, incus.ErrNotFound) {
			return err
		}
		restricted[name] = err == nil && app.IsTrue(project.Config["restricted"])
	}

	if restricted[own] && !restricted[locks] {
		return validationError("the agent needs the locks in project %[1]q, which lacks the restrictions of project %[2]q. "+
			"Set lock_project = %[2]q in the provider configuration", locks, own)
	}
	return nil
}
