package plan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// DesiredState is the configuration of an App. All values are known.
type DesiredState struct {
	Proxied   bool // a proxy may pass clients on to it
	App       renderer.App
	Replicas  app.Replicas
	Nodes     []string // nodes that get a replica each, if Replicas.PerNode is set
	Endpoint  *app.Endpoint
	Rollout   Policy
	Health    HealthChecks
	Watch     Watch
	Page      page.Settings
	OnFailure OnFailure

	// FixedName is set for a homelabops_instance: its instance has the App's name, without a generation.
	FixedName bool
	// Group is the cluster group to place the replicas in; empty for any node. It is ignored if Replicas.PerNode is set.
	Group string
	// Node pins all replicas to one node.
	Node string
	// Drained has the nodes that the replicas of an App leave, unless they are pinned. It is in no hash. A stack has Spots instead.
	Drained []string
	// Spots has the place of each replica of a stack's service, by its key. A Placement's node wins over Node, which is then that of the data.
	Spots map[string]Placement
	// SharesSafely is set if the user says that several instances may write to the same folders.
	SharesSafely bool
	// OfflineNodes says what happens to replicas whose node is offline.
	OfflineNodes OfflineNodes
	// VersionImplied is set if App.Version is a tag that only this App type understands, such as "pg17". Instances that earlier releases
	// created from such an image have no version, and need no update for that.
	VersionImplied bool
	// FollowTag is set if instances are updated when the tag of App.Image moves; see Expected.Digest.
	FollowTag bool
	// Spellings are the other names of App.Image. An instance that was created under any of them has the right image.
	Spellings []string
	// RestorePoint is the argument restore_point; see Request.GoesBackTo.
	RestorePoint string
	// Overrides are the per-replica overrides, keyed by ordinal or node name.
	Overrides map[string]Override
	// Arguments is an opaque encoding of the resource's arguments, without secrets. It is saved on an instance for `terraform import`.
	Arguments string
	// Listing is the value of listing.Key; empty unless the App is a service.
	Listing string
	// ClosesRoutes keeps the proxies that read Docker's socket from the service until the rollout has ended; see listing.Update.
	ClosesRoutes bool
}

// ReplicaList returns the desired replicas in rollout order.
func (s DesiredState) ReplicaList() []app.Replica {
	replicas := s.Replicas.ReplicaList(s.Nodes)
	for n := range replicas {
		replicas[n].Node = cmp.Or(replicas[n].Node, s.Spots[replicas[n].Key].Node, s.Node)
	}
	return replicas
}

// stableNames reports whether a new instance takes over the old instance's name. It does for a homelabops_instance, and for Apps whose old and
// new instances never run at the same time.
func (s DesiredState) stableNames(class app.Class) bool {
	return s.FixedName || class == app.ExclusiveHolder
}

// instanceName returns the name that a replica's instance has after the run. The parameter "now" is the replica's current instance:
// the active instance, or else the candidate, or else nil.
func (s DesiredState) instanceName(class app.Class, key string, generation int, now *inventory.Instance) string {
	single := s.Replicas.Single()
	stable, other := s.usualOrSubstitute(key, app.StableName(s.App.Name, single, key)), s.usualOrSubstitute(key, app.StableName(s.App.Name, !single, key))
	if !s.stableNames(class) {
		if usual := app.InstanceName(s.App.Name, single, key, generation); !slices.Contains(s.Spots[key].Reserved, usual) {
			return usual
		}
		return app.WithGeneration(stable, generation)
	}
	is := func(name string) bool {
		return now.Name == name || now.Name == app.WithGeneration(name, now.Tags.Generation)
	}
	if now != nil && !s.FixedName && !is(stable) && is(other) {
		return other // keep the name that the instance had before the App was scaled
	}
	return stable
}

// WhyDataMayBeAnywhere returns the reason why any folder of an instance's root disk may have the user's data, or "". An App and a container image are
// made to be replaced, but in a system container or a virtual machine, people install programs and keep files.
func (s DesiredState) WhyDataMayBeAnywhere(i *inventory.Instance) string {
	switch {
	case i.IsImported():
		return "was imported"
	case s.FixedName && !i.IsContainerImage():
		return "runs a whole operating system"
	}
	return ""
}

// DataFolders returns the folders of an old instance that may have the user's data: all of them, or those that its image or the new one declares as a
// VOLUME. image is nil if the new image's configuration is unknown.
func (s DesiredState) DataFolders(old *inventory.Instance, image *app.ImageConfig) (all []string) {
	if s.WhyDataMayBeAnywhere(old) != "" {
		return []string{"/"}
	}
	for _, config := range []*app.ImageConfig{image, app.UnpackImageConfig(old.Config[app.KeyImageConfig])} { // a release may drop a VOLUME
		if config != nil {
			all = append(all, config.Volumes...)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// VolumeName returns the name of one of a replica's volumes.
func (s DesiredState) VolumeName(key string, v renderer.Volume) string {
	if v.Existing != "" {
		return v.Existing
	}
	if v.Common != nil {
		return v.Common.Name()
	}
	return app.VolumeName(s.App.Name, key, v.Name, v.Shared || s.FixedName)
}

// HasClients reports whether clients from outside may reach the App.
func (s DesiredState) HasClients() bool {
	return len(s.App.Ports) > 0 || s.Endpoint != nil || s.Proxied
}

// LetsClientsInEarly reports whether the user wants clients to reach a new version as soon as it listens. min_healthy_time = "0s" asks for that
// only if a rollback keeps a copy of what they write, and if they don't have to be refused during the downtime.
func (s DesiredState) LetsClientsInEarly() bool {
	p := s.Rollout
	return p.Accepted.EarlyClients || (p.MinHealthyTime == 0 && p.ClientWait > 0 && !p.DiscardsFailedData)
}

// IsFinalOnceOpen reports whether an update that has let clients write is never rolled back.
func (p Policy) IsFinalOnceOpen() bool { return !p.HasSettleTime && p.MinHealthyTime > 0 }

// ProtectsWrites reports whether no rollback may remove a write that a client has seen acknowledged. That is the default.
func (s DesiredState) ProtectsWrites() bool {
	return s.Rollout.IsFinalOnceOpen() && !s.LetsClientsInEarly()
}

// Policy configures a rollout.
type Policy struct {
	MinHealthyTime  time.Duration // how long health checks must keep passing before a new instance serves
	HealthyDeadline time.Duration // timeout for a new instance to become healthy, counted from its creation
	SettleTime      time.Duration // how long a new instance is monitored after it begins to serve
	DrainTimeout    time.Duration // how long to wait for the open connections of an old instance
	MaxParallel     int           // replicas at a time; 0 for the default
	AllowDowntime   bool
	KeepSnapshots   int // number of pre-update snapshots to keep for each volume

	KeepOldFor time.Duration // how long to keep the data from before a major upgrade
	Rehearse   bool          // new instances first start on a copy of the data

	ClientWait time.Duration // how long clients wait during a downtime, before they are refused

	FollowsWork        bool // HealthyDeadline is a default, which signs of work may move; see package verdict
	DiscardsFailedData bool // a rollback takes no restore point of what the new version has written

	HasSettleTime bool // the user has set SettleTime, and so wants a rollback even after clients were let in
	Accepted      Accepted
}

// Accepted lists the risks that the user has accepted. Without these settings, the provider avoids the risk or refuses the update.
type Accepted struct {
	Discard      []string // paths in an instance whose contents an update may delete
	Unrestored   []string // places that may have a database although a rollback doesn't restore them
	EarlyClients bool     // clients may reach a new version while a rollback could still remove their writes
	Reindex      bool     // a PostgreSQL cluster may rebuild its indexes while it serves clients
}

// Discards reports whether an update may delete the contents of a folder. "/" stands for the root disk, and so includes no volume.
func (a Accepted) Discards(folder string) bool {
	return slices.ContainsFunc(a.Discard, func(at string) bool { return at == folder || (at != "/" && app.PathIsWithin(folder, at)) })
}

// Parallel returns how many replicas are replaced at a time. The default is 1, except that per-node replicas are all replaced at once.
func (p Policy) Parallel(replicas app.Replicas, count int) int {
	switch {
	case p.MaxParallel > 0:
		return p.MaxParallel
	case replicas.PerNode:
		return max(count, 1)
	}
	return 1
}

// longestWait describes how long a new instance may take to become healthy.
func (p Policy) longestWait() string {
	text := "up to " + retry.Text(p.HealthyDeadline)
	if p.FollowsWork && p.HealthyDeadline < verdict.WritingLimit {
		return text + ", or " + retry.Text(verdict.WritingLimit) + " while it writes data"
	}
	return text
}

// RollbackTimeout returns how long an old instance may take to become healthy again. It can be longer than the limit for new instances.
func (p Policy) RollbackTimeout() time.Duration {
	return max(p.HealthyDeadline, retry.RollbackHealthTimeout)
}

// HealthChecks says how often instances are checked.
type HealthChecks struct {
	Interval time.Duration // time between two health checks
	Timeout  time.Duration // timeout of one health check
}

// Watch is what the user says about the checks between two applies. It is in no hash.
type Watch struct {
	app.Timing
	Restarts bool // an instance that has fallen sick
}

// OnFailure says what happens to the instances if the creation of an App fails.
type OnFailure string

// The values of OnFailure.
const (
	Undo OnFailure = "undo" // delete everything that was created; the default
	Keep OnFailure = "keep" // keep everything until the next apply, for debugging
)

// OfflineNodes says what a run does about replicas whose node is offline or evacuated.
type OfflineNodes string

// The values of OfflineNodes.
const (
	SkipOffline OfflineNodes = "skip" // leave them as they are, with a warning; the default
	FailOffline OfflineNodes = "fail" // refuse the run
)

// Override holds the settings that one replica overrides.
type Override struct {
	Environment map[string]string // merged into the App's environment
	Params      renderer.Params   // all parameters of the replica, validated; nil to use the App's parameters
	Files       []renderer.File   // merged into the App's files
	Secrets     map[string]string // merged into the App's secrets
}

// AppOf returns s.App with the given replica's overrides applied.
func (s DesiredState) AppOf(key string) renderer.App {
	a := s.App
	o, ok := s.Overrides[key]
	if !ok {
		return a
	}
	a.Environment, a.Secrets = merged(a.Environment, o.Environment), merged(a.Secrets, o.Secrets)
	if o.Params != nil {
		a.Params = o.Params
	}
	for _, file := range o.Files {
		a.Files = append(slices.DeleteFunc(slices.Clone(a.Files), func(f renderer.File) bool { return f.Path == file.Path }), file)
	}
	return a
}

// merged returns the union of two maps. Values in b take precedence.
func merged(a, b map[string]string) map[string]string {
	if len(b) == 0 {
		return a
	}
	all := map[string]string{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	return all
}

// ImageRemote is an image server.
type ImageRemote struct {
	Server      string
	Protocol    string // "incus", "simplestreams", "oci"
	Certificate string // expected server certificate as PEM; if empty, the system's root certificates are used
	Username    string // for a registry that requires a login
	Password    string
	// ServerLogsIn is set if the Incus server has a login of its own. Only the provider then uses Username and Password.
	ServerLogsIn bool
}

// ForServer returns the remote as the Incus server gets it.
func (r ImageRemote) ForServer() ImageRemote {
	if r.ServerLogsIn {
		r.Username, r.Password = "", ""
	}
	return r
}
