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

// This file finds backup agents and controls them from the outside: it attaches volumes to an agent's container and runs commands in it.

// Agent is the instance of a backup agent, as it was last read from the server.
type Agent struct {
	incus.Instance
	Settings Settings
	Points   *restore.Store // also provides the clients for instances and volumes
}

// Agents holds the agents of one homelabops_backup: one for each node.
type Agents []Agent

// FindAgents returns the agents of the homelabops_backup with the given name. Agents on offline nodes are not included.
func FindAgents(ctx context.Context, points *restore.Store, name string) (Agents, error) {
	project, err := inventory.ReadProject(ctx, points.Reader.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}
	return AgentsIn(project, points, name)
}

// AgentsIn is like FindAgents, but searches a project that has already been read.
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
	slices.SortFunc(all, func(a, b Agent) int { return strings.Compare(a.Name, b.Name) }) // all callers of On must choose the same agent
	return all, err
}

// NamesIn returns the names of the homelabops_backup resources that have an agent in a project, sorted.
func NamesIn(project inventory.Project) (names []string) {
	for _, raw := range project.Instances {
		var settings Settings
		if json.Unmarshal([]byte(raw.Config[app.KeyAgent]), &settings) == nil && settings.Name != "" {
			names = append(names, settings.Name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// ErrNoAgent means that no agent of a backup is running on the node where one is needed.
var ErrNoAgent = errors.New("the agent of the backup is not running")

// anyNode is the argument of Agents.On that accepts an agent on any node.
const anyNode = ""

// isInService reports whether the agent is running, and its instance has the name that its settings specify.
func (a Agent) isInService() bool { return a.Running() && a.Name == a.Settings.Instance }

// On returns the running agent on a node. If node is anyNode, it returns any running agent.
func (all Agents) On(node string) (Agent, error) {
	for _, a := range all {
		isOnNode := node == anyNode || a.Node() == "" || a.Node() == node
		if a.isInService() && isOnNode {
			return a, nil
		}
	}
	return Agent{}, fmt.Errorf("%w. Check the name of the homelabops_backup, and apply it", ErrNoAgent)
}

// Node returns the agent's cluster node, or "" on a standalone server.
func (a Agent) Node() string {
	if a.Location == "none" {
		return ""
	}
	return a.Location
}

// Tag sets configuration keys on the agent's instance, and retries after temporary errors.
func (a Agent) Tag(ctx context.Context, tags map[string]string) error {
	return retry.WhileTemporary(ctx, a.Points.Instances.Clock, func() error { return a.Points.Instances.Tag(ctx, a.Name, a.Description, tags) })
}

// Mount attaches each volume to the agent at folder/<map key>. It has no timeout, because Incus changes the owner of every file in a volume that has
// a different ID map, which can take long.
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

// Purpose returns the word that identifies this agent in the names of its temporary snapshots. It includes the name of the homelabops_backup, because
// several of them can back up the same owner (a stack or an App).
func (a Agent) Purpose() string {
	if a.Settings.ProgramDigest == "" { // only an agent of the old release b3915cf7 lacks the digest, and its snapshots have a fixed word
		return "backup"
	}
	return "backup-" + a.Settings.Name
}

// Clone describes the temporary clone of v from which the agent reads during a backup. It does not create the clone. A volume.Partial normally has a
// temporary name only until it is filled. The clone never gets its FinalName, so Tidy can delete it like any unfinished volume.
func (a Agent) Clone(v volume.Stored) volume.Partial {
	config := inventory.Patched(volume.Untagged(v.Config), map[string]string{app.KeyPhase: string(app.Copying)})
	return volume.Partial{Location: v.Location, Owner: a.Settings.Instance, FinalName: v.Name, Config: config}
}

// Tidy cleans up after an interrupted backup: it thaws the instances that the backup froze, and deletes the backup's snapshots, clones and helper
// containers. It must not be called while a backup is running.
func (a Agent) Tidy(ctx context.Context) error {
	isForBackup := func(f temporary.Freeze) bool { return f.Purpose == temporary.ForBackup }
	if err := temporary.Thaw(ctx, a.Points.Instances, a.Instance, isForBackup); err != nil {
		return err
	}

	// Detach all clones and folders in one request. SourceFolder is where the agent mounts the data to back up.
	err := a.editDevices(ctx, func(devices map[string]map[string]string) {
		maps.DeleteFunc(devices, func(_ string, device map[string]string) bool { return app.PathIsWithin(device["path"], SourceFolder) })
	})
	if err != nil {
		return err
	}

	for owner, status := range a.Statuses() {
		if !status.Running || owner == WholeRun { // only an interrupted backup is still recorded as running; WholeRun isn't a real owner
			continue
		}
		live, err := a.Points.ReadLive(ctx, owner, status.Apps...)
		if err == nil { // volumes on other nodes are left to the agents of those nodes
			live.Volumes = slices.DeleteFunc(live.Volumes, func(v volume.Stored) bool { return v.Node != "" && v.Node != a.Node() })
			// A Moment is the set of temporary snapshots from which the clones were made.
			err = a.Points.DeleteMoment(ctx, restore.Moment{Live: live, Purpose: a.Purpose()})
		}
		if err == nil && len(SharesOf(live.Instances)) > 0 { // NFS and SMB shares are mounted through a helper container
			err = a.Points.Instances.Discard(ctx, a.mountHelperName(path.Join(SourceFolder, owner)))
		}
		if err != nil {
			return err
		}
	}
	return a.Points.Volumes.DeletePartials(ctx, a.Settings.Instance)
}

// DamageError lists the files that could not be restored completely because the repository is damaged. All other files were restored.
type DamageError string

func (e DamageError) Error() string { return string(e) }

// DamageStatus is the exit status with which Program, the agent's executable, reports a DamageError.
const DamageStatus = 3

// Run runs Program with the given arguments in the agent's container, logs its progress, and returns the rest of its standard output. The output is
// also returned together with a DamageError.
func (a Agent) Run(ctx context.Context, arguments ...string) ([]byte, error) {
	output := &progressFilter{report: func(text string) { a.Points.Instances.Log(ctx, text, app.ProgressLogFields()) }}
	result, err := a.Points.Instances.Exec(ctx, a.Name, incus.ExecPost{
		Command: append([]string{Program}, arguments...), Environment: map[string]string{ProgressVariable: "true"}, Cwd: "/", Output: output,
	})
	switch text := strings.TrimSpace(string(result.Stderr)); {
	case err != nil:
		return nil, fmt.Errorf("could not run a command in %s: %w", a.Name, retry.ExplainCancel(err))
	case result.ExitCode == DamageStatus:
		return output.Bytes(), DamageError(cmp.Or(text, "some files are damaged in the repository"))
	case result.ExitCode != 0 && text == "":
		return nil, fmt.Errorf("`backup %s` in %s has ended with status %d", arguments[0], a.Name, result.ExitCode)
	case result.ExitCode != 0:
		return nil, errors.New(text)
	}
	return output.Bytes(), nil
}

// Fill restores folders of a backup into the volumes that are mounted under the same names below target. It returns a list of the metadata that could not
// be restored, also together with a DamageError.
func (a Agent) Fill(ctx context.Context, s Snapshot, target string, folders []string) (omitted []byte, err error) {
	return a.Run(ctx, append([]string{"fill", s.ID, s.Owner, target}, folders...)...)
}

// NotItsOwner is the prefix of the error that `backup now` prints if the owner's data is on another node. Agents of all releases use this text.
const NotItsOwner = "this agent doesn't back up"

// BackUpNow backs up an owner immediately. Only the agents know which of them is responsible for the owner, so it tries each agent in turn.
func (all Agents) BackUpNow(ctx context.Context, owner string) error {
	for _, a := range all {
		if !a.isInService() {
			continue
		}
		if _, err := a.Run(ctx, "now", owner); err == nil || !strings.HasPrefix(err.Error(), NotItsOwner) {
			return err
		}
	}
	return fmt.Errorf("%w on the node with the data. Check that the node is online, and apply the homelabops_backup", ErrNoAgent)
}

// List returns the backups with the given IDs, or all backups in the repository if there are no IDs. The newest comes first.
func (all Agents) List(ctx context.Context, ids ...string) (snapshots []Snapshot, err error) {
	err = all.queryAny(ctx, &snapshots, append([]string{"list"}, ids...)...)
	return snapshots, err
}

// Manifest reads the manifest of a backup.
func (all Agents) Manifest(ctx context.Context, s Snapshot) (m Manifest, err error) {
	if err := all.queryAny(ctx, &m, "manifest", s.ID, s.Owner); err != nil {
		return m, err
	}
	return m, app.CheckFormat("backup "+s.ID, m.Format)
}

// queryAny calls query on any running agent, with a timeout.
func (all Agents) queryAny(ctx context.Context, result any, arguments ...string) error {
	a, err := all.On(anyNode)
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, retry.OperationTimeout)
	defer stop()
	return a.query(ctx, result, arguments...)
}

// query runs a read-only command and decodes its JSON output into result. It tries up to three times if the output is invalid, because Incus 7.0.2
// may lose the output on a busy server.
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
