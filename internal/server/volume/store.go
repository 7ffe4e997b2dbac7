package volume

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// Incus is the part of Incus's API for volumes.
type Incus interface {
	fleet.PoolLister
	inventory.Lister
	UseTarget(member string) *incus.Client
	GetInstance(ctx context.Context, name string) (*incus.Instance, string, error)
	UpdateInstance(ctx context.Context, name string, put incus.InstancePut, etag string) (incus.Operation, error)
	GetOperations(ctx context.Context) ([]incus.OperationInfo, error)
	GetStoragePoolFreeSpace(ctx context.Context, name string) (uint64, error)
	GetStoragePoolVolumes(ctx context.Context, pool string, names incus.Names) ([]incus.StorageVolume, error)
	GetStoragePoolVolume(ctx context.Context, pool, name string) (*incus.StorageVolume, string, error)
	GetStoragePoolVolumeState(ctx context.Context, pool, name string) (*incus.StorageVolumeState, error)
	CreateStoragePoolVolume(ctx context.Context, pool string, volume incus.StorageVolume) error
	CopyStoragePoolVolume(ctx context.Context, pool string, source incus.StorageVolumeSource, volume incus.StorageVolume) (incus.Operation, error)
	RenameStoragePoolVolume(ctx context.Context, pool, name, newName string) error
	UpdateStoragePoolVolume(ctx context.Context, pool, name string, put incus.StorageVolumePut, etag string) error
	DeleteStoragePoolVolume(ctx context.Context, pool, name string) error
	FillStoragePoolVolume(ctx context.Context, pool, volume, instance, directory string, owner bool) error
	ForgetRecentFiles(ctx context.Context, pool, volume string, since time.Time) error
	WriteStoragePoolVolumeFiles(ctx context.Context, pool, volume string, files []incus.VolumeFile) error
	EditStoragePoolVolume(ctx context.Context, pool, volume string, edit func(incus.VolumeEditor) error) error
	CopyFileToVolume(ctx context.Context, from incus.FileTree, name, pool, volume, target string) error
	StatStoragePoolVolume(ctx context.Context, pool, volume string) (incus.FileInfo, error)
	GetStoragePoolVolumeSnapshots(ctx context.Context, pool, volume string) ([]incus.StorageVolumeSnapshot, error)
	CreateStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, name string) (incus.Operation, error)
	KeepStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, name string) error
	RenameStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot, name string) (incus.Operation, error)
	RestoreStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot string) error
	DeleteStoragePoolVolumeSnapshot(ctx context.Context, pool, volume, snapshot string) (incus.Operation, error)
}

// Env is what a Store needs of the engine.
type Env struct {
	Incus Incus
	Clock retry.Clock
	Log   func(ctx context.Context, message string, fields map[string]any)
	Warn  func(title, format string, args ...any)
	Note  func(...app.Warning) // like Warn; only a rollout needs it
	Run   string               // ID of this apply; new volumes are tagged with it
}

// Store manages the volumes of one App. NewStore and StoreOf set its fields, and they never change.
type Store struct {
	Env
	App     string
	Project string
	Cluster bool // whether the server is a cluster

	Volumes       []renderer.Volume // as configured
	FixedName     bool              // the App has one instance; see plan.DesiredState
	PerGeneration bool              // each generation of a replica has volumes of its own; see generation.go
	CanCopyAhead  bool              // the server has what Set.CopyAhead needs
	DefaultPool   string            // for volumes without a configured pool
	Pools         []fleet.Pool      // all pools of the server
	KnownPools    []string          // pools to search if the client isn't allowed to list all pools

	forming         bool // there is no cluster yet: the new instances form it
	replacesCluster bool // the new instances form a cluster beside the old one
	rolls           bool // a new instance joins the cluster of the old one

	irreplaceable []renderer.Volume // see plan.DesiredState.IrreplaceableVolumes

	ofStack bool // the stack moves the volumes; see Transfer

	adopted  map[volumeKey]string // volumes of an earlier cluster
	restored bool                 // one of them is from a backup
	seeds    map[volumeKey]Stored // see Seed
	sharing  sync.Mutex           // held while a shared volume is created
}

// NewStore returns the volumes of an App for a plan or an apply.
func NewStore(env Env, at site.Site, kind renderer.Renderer, want plan.Request, p plan.Plan) *Store {
	_, clustered := kind.(renderer.Clustered)
	return &Store{
		Env: env, App: want.App.Name, Project: at.Project, Cluster: at.Mode == fleet.Cluster,
		Volumes: want.App.Volumes, FixedName: want.FixedName, PerGeneration: clustered,
		DefaultPool: at.DefaultPool, Pools: at.Pools, KnownPools: at.KnownPools, CanCopyAhead: at.Server.HasExtension("custom_volume_sftp"),
		forming: p.Forming && !p.ReplacesCluster(), replacesCluster: p.ReplacesCluster(), rolls: p.Order == plan.Members, ofStack: want.App.IsService(),
		irreplaceable: want.IrreplaceableVolumes(kind),
	}
}

// StoreOf returns the volumes of an App without its configuration, to list or delete them. If the client isn't allowed to list all storage
// pools, the store searches only the pools that the App's instances and the project's profiles use.
func StoreOf(env Env, project string, a inventory.App) *Store {
	return &Store{Env: env, App: a.Name, Project: project, Cluster: len(a.Nodes) > 0, KnownPools: a.MountedPools()}
}

// at returns a client for accessing the volumes at p.
func (s *Store) at(p inventory.Location) Incus {
	if p.Node == "" {
		return s.Incus
	}
	return s.Incus.UseTarget(p.Node)
}

// on returns a client that targets node. Volumes in local pools can be accessed only this way.
func (s *Store) on(node string) Incus {
	if !s.Cluster || node == "" {
		return s.Incus
	}
	return s.Incus.UseTarget(node)
}

// place returns the location of a volume in pool. The location includes node only if the pool is local.
func (s *Store) place(node, pool string) inventory.Location {
	if fleet.ReachOf(s.Pools, pool) == fleet.Local {
		return inventory.Location{Pool: pool, Node: node}
	}
	return inventory.Location{Pool: pool}
}

func (s *Store) owns(have *incus.StorageVolume, v Volume) bool {
	if of := v.Want.Common; of != nil {
		return have.Config[app.KeyStack] == of.Owner && have.Config[app.KeyVolume] == of.Key
	}
	return have.Config[app.KeyApp] == s.App && have.Config[app.KeyVolume] == v.Want.Name
}

// foreign returns the error for a volume that doesn't belong to the App.
func (s *Store) foreign() error {
	return fmt.Errorf("%w: the existing volume doesn't belong to App %q: rename or delete it, or choose another name for the volume", inventory.ErrExists, s.App)
}

// delete deletes a volume. It succeeds if the volume is already gone.
func (s *Store) delete(ctx context.Context, at Incus, pool, name string) error {
	if err := at.DeleteStoragePoolVolume(ctx, pool, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete volume %s: %w", name, err)
	}
	return nil
}

// deleteCopy deletes a volume that may be an incomplete copy. A copy in progress can't be cancelled, and deleting its volume would leave
// files behind (see CopyStoragePoolVolume). The server doesn't report which volume it is copying, so deleteCopy waits for all copy
// operations in the project.
func (s *Store) deleteCopy(ctx context.Context, at inventory.Location, copied *incus.StorageVolume) error {
	for deadline := s.Clock.Now().Add(retry.DeleteTimeout); copied.Config[app.KeyPhase] == string(app.Copying) ||
		copied.Config[app.KeyMove] == moveIncomplete; {
		tasks, err := s.Incus.GetOperations(ctx)
		if err != nil {
			return err
		}
		busy := false
		for _, task := range tasks {
			busy = busy || task.Running() && task.CopiesVolume()
		}
		if !busy {
			break
		}
		if !s.Clock.Now().Before(deadline) {
			return errors.New("the server is still copying a volume (see `incus operation list`)")
		}
		if err := s.Clock.Sleep(ctx, retry.PollInterval); err != nil {
			return err
		}
	}
	return s.delete(ctx, s.at(at), at.Pool, copied.Name)
}

// Usage returns how many bytes a volume contains; -1 if its pool doesn't report that. In a cluster, each node reports only the
// usage of its own volumes (Incus 6.0.4).
func (s *Store) Usage(ctx context.Context, at inventory.Location, name string) int64 {
	state, err := s.at(at).GetStoragePoolVolumeState(ctx, at.Pool, name)
	if err != nil || state.Usage == nil {
		return -1
	}
	return state.Usage.Used
}
