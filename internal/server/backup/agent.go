package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Agent is the instance of an agent, as it was read.
type Agent struct {
	incus.Instance
	Settings Settings
	Points   *restore.Store
}

// Agents holds the agents of one homelabops_backup: one for each node.
type Agents []Agent

// FindAgents lists the instances of a homelabops_backup. Those on offline nodes are missing.
func FindAgents(ctx context.Context, points *restore.Store, name string) (Agents, error) {
	project, err := inventory.ReadProject(ctx, points.Reader.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	return AgentsIn(project, points, name)
}

// AgentsIn is FindAgents without a request.
func AgentsIn(project inventory.Project, points *restore.Store, name string) (all Agents, err error) {
	for _, raw := range project.Instances {
		a := Agent{Instance: raw, Points: points}
		if json.Unmarshal([]byte(raw.Config[app.KeyAgent]), &a.Settings) != nil || a.Settings.Name != name {
			continue
		}
		if err := app.CheckFormat("backup "+name, a.Settings.Format); err != nil {
			return nil, err
		}
		all = append(all, a)
	}
	return all, err
}

// ErrNoAgent means that no agent of a backup runs where it is needed.
var ErrNoAgent = errors.New("the agent of the backup is not running")

// On returns the running agent of a node, or of any if node is empty.
func (all Agents) On(node string) (Agent, error) {
	for _, a := range all {
		if a.Running() && a.Name == a.Settings.Instance && (node == "" || a.Node() == "" || a.Node() == node) {
			return a, nil
		}
	}
	return Agent{}, fmt.Errorf("%w. Check the name of the homelabops_backup, and apply it", ErrNoAgent)
}

// Node returns the agent's node; empty on a standalone server.
func (a Agent) Node() string {
	if a.Location == "none" {
		return ""
	}
	return a.Location
}

// Tag writes keys of the agent's instance.
func (a Agent) Tag(ctx context.Context, tags map[string]string) error {
	return retry.WhileTemporary(ctx, a.Points.Instances.Clock, func() error { return a.Points.Instances.Tag(ctx, a.Name, a.Description, tags) })
}

// Mount attaches volumes, each at its key below a folder. It has no time limit, because Incus changes the owner of each file in a volume that
// has another ID map.
func (a Agent) Mount(ctx context.Context, folder string, volumes map[string]volume.Partial) error {
	err := a.Points.Volumes.EditDevices(ctx, a.Name, func(devices map[string]map[string]string) {
		for name, v := range volumes {
			devices[v.Name()] = map[string]string{"type": "disk", "pool": v.Pool, "source": v.Name(), "path": path.Join(folder, name)}
		}
	})
	if err != nil {
		return fmt.Errorf("could not attach the volumes to %s: %w", a.Name, err)
	}
	return nil
}

// Purpose returns that of the restore.Moment of its backups. An owner can have several agents.
func (a Agent) Purpose() string {
	if a.Settings.Program == "" { // of b3915cf7
		return "backup"
	}
	return "backup-" + a.Settings.Name
}

// Clone returns the temporary volume from which the agent backs up another one.
func (a Agent) Clone(v volume.Stored) volume.Partial {
	config := inventory.Patched(volume.Untagged(v.Config), map[string]string{app.KeyPhase: string(app.Copying)})
	return volume.Partial{Location: v.Location, Owner: a.Settings.Instance, Final: v.Name, Config: config}
}

// Tidy thaws what an interrupted backup has frozen, and deletes its snapshots and clones. No backup may be under way.
func (a Agent) Tidy(ctx context.Context) error {
	ofBackup := func(f temporary.Freeze) bool { return f.Purpose == temporary.ForBackup }
	if err := temporary.Thaw(ctx, a.Points.Instances, a.Instance, ofBackup); err != nil {
		return err
	}
	err := a.editDevices(ctx, func(devices map[string]map[string]string) { // all clones and folders in one request
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool { return app.Within(device["path"], SourceFolder) })
	})
	if err != nil {
		return err
	}
	for owner, status := range a.Statuses() {
		if !status.Running || owner == WholeRun {
			continue
		}
		l, err := a.Points.ReadLive(ctx, owner, status.Apps...)
		if err == nil { // the members of a cluster on other nodes have their own agents
			l.Volumes = slices.DeleteFunc(l.Volumes, func(v volume.Stored) bool { return v.Node != "" && v.Node != a.Node() })
			err = a.Points.DeleteMoment(ctx, restore.Moment{Live: l, Purpose: a.Purpose()})
		}
		if err == nil && len(SharesOf(l.Instances)) > 0 {
			err = a.Points.Instances.Discard(ctx, a.lenderName(path.Join(SourceFolder, owner)))
		}
		if err != nil {
			return err
		}
	}
	return a.Points.Volumes.DeletePartials(ctx, a.Settings.Instance)
}

// DamageError names the files that a restore could not give whole, because the repository is damaged. It has given all others.
type DamageError string

func (e DamageError) Error() string { return string(e) }

// DamageStatus is the exit status of Program after a DamageError.
const DamageStatus = 3

// Run runs a command of Program, and returns its output, also with a DamageError.
func (a Agent) Run(ctx context.Context, arguments ...string) ([]byte, error) {
	output := &progressFilter{tell: func(text string) { a.Points.Instances.Log(ctx, text, app.IsProgress()) }}
	ended, err := a.Points.Instances.Exec(ctx, a.Name, incus.ExecPost{
		Command: append([]string{Program}, arguments...), Environment: map[string]string{ProgressVariable: "true"}, Cwd: "/", Output: output,
	})
	switch text := strings.TrimSpace(string(ended.Stderr)); {
	case err != nil:
		return nil, fmt.Errorf("could not run a command in %s: %w", a.Name, retry.ExplainCancel(err))
	case ended.ExitCode == DamageStatus:
		return output.Bytes(), DamageError(cmp.Or(text, "some files are damaged in the repository"))
	case ended.ExitCode != 0 && text == "":
		return nil, fmt.Errorf("`backup %s` in %s has ended with status %d", arguments[0], a.Name, ended.ExitCode)
	case ended.ExitCode != 0:
		return nil, errors.New(text)
	}
	return output.Bytes(), nil
}

// NotItsOwner begins the error of `backup now` for an owner whose data is on another node. Agents of all releases use this text.
const NotItsOwner = "this agent doesn't back up"

// BackUpNow makes the agent that is responsible for an owner back it up. Only the agents know which one that is, so it asks one after the other.
func (all Agents) BackUpNow(ctx context.Context, owner string) error {
	for _, a := range all {
		if !a.Running() || a.Name != a.Settings.Instance {
			continue
		}
		if _, err := a.Run(ctx, "now", owner); err == nil || !strings.HasPrefix(err.Error(), NotItsOwner) {
			return err
		}
	}
	return fmt.Errorf("%w on the node with the data. Check that the node is online, and apply the homelabops_backup", ErrNoAgent)
}

// List returns some backups of the repository, or all, newest first.
func (all Agents) List(ctx context.Context, ids ...string) (snapshots []Snapshot, err error) {
	err = all.ask(ctx, &snapshots, append([]string{"list"}, ids...)...)
	return snapshots, err
}

// Manifest reads the manifest of a backup.
func (all Agents) Manifest(ctx context.Context, s Snapshot) (m Manifest, err error) {
	if err := all.ask(ctx, &m, "manifest", s.ID, s.Owner); err != nil {
		return m, err
	}
	return m, app.CheckFormat("backup "+s.ID, m.Format)
}

// ask is query for any agent, with a time limit.
func (all Agents) ask(ctx context.Context, result any, arguments ...string) error {
	a, err := all.On("")
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	return a.query(ctx, result, arguments...)
}

// query runs a command that only reads. On a busy server, Incus 7.0.2 may lose the output.
func (a Agent) query(ctx context.Context, result any, arguments ...string) error {
	for try := 1; ; try++ {
		output, err := a.Run(ctx, arguments...)
		if err != nil {
			return err
		}
		if err = json.Unmarshal(output, result); err == nil || try == 3 {
			return err
		}
	}
}
