package stack

import (
	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file converts a service's configuration to and from the stored types in stored.go. Each store function has a load method as its inverse.
// The stored names can't change, so some differ from the names in the code. An App's Owner, the name of its stack, is stored as Stack. A volume's
// Common, which is set if the volume belongs to the whole stack, is stored as Stack too.

func storeConfig(s plan.DesiredState) storedConfig {
	c := storedConfig{
		App: storeApp(s.App), Replicas: storedReplicas{s.Replicas.Count, s.Replicas.PerNode}, Nodes: s.Nodes, SharesSafely: s.SharesSafely,
		Rollout: storedPolicy(s.Rollout), Health: storedChecks(s.Health), Watch: storedWatch(s.Watch),
		OnFailure: string(s.OnFailure), Node: s.Node, OfflineNodes: string(s.OfflineNodes), FollowTag: s.FollowTag,
	}
	if e := s.Endpoint; e != nil {
		c.Endpoint = &storedEndpoint{e.ListenAddress, mapSlice(e.Ports, func(p app.Port) storedPort { return storedPort(p) })}
	}
	return c
}

func (c storedConfig) load() plan.DesiredState {
	s := plan.DesiredState{
		App: c.App.load(), Replicas: app.Replicas{Count: c.Replicas.Count, PerNode: c.Replicas.PerNode}, Nodes: c.Nodes, SharesSafely: c.SharesSafely,
		Rollout: plan.Policy(c.Rollout), Health: plan.HealthChecks(c.Health), Watch: plan.Watch(c.Watch),
		OnFailure: plan.OnFailure(c.OnFailure), Node: c.Node, OfflineNodes: plan.OfflineNodes(c.OfflineNodes), FollowTag: c.FollowTag,
	}
	if e := c.Endpoint; e != nil {
		s.Endpoint = &app.Endpoint{ListenAddress: e.ListenAddress, Ports: mapSlice(e.Ports, func(p storedPort) app.Port { return app.Port(p) })}
	}
	return s
}

func storeApp(a renderer.App) storedApp {
	s := storedApp{
		Name: a.Name, Type: a.Type, Image: a.Image, Version: a.Version, Replicas: a.Replicas, Stack: a.Owner, SecretsVersion: a.SecretsVersion,
		Environment: a.Environment, Limits: a.Limits, Config: a.Config, Profiles: a.Profiles, Devices: a.Devices, Network: a.Network,
		StoragePool: a.StoragePool, Container: storeContainer(a.Container), Lifecycle: storedLifecycle(a.Lifecycle), Backup: storeBackup(a.Backup),
		Health: storeHealth(a.Health), IgnoresImageCheck: a.IgnoresImageCheck, HealthTimeoutSet: a.HealthTimeoutSet, HealthGuessed: a.HealthGuessed,
		Files: mapSlice(a.Files, storeFile), Volumes: mapSlice(a.Volumes, storeVolume), Upstreams: map[string]storedUpstream{},
		Tmpfs: mapSlice(a.Tmpfs, func(t renderer.Tmpfs) storedTmpfs { return storedTmpfs(t) }),
		Ports: mapSlice(a.Ports, func(p app.Published) storedPublished { return storedPublished(p) }),
	}
	for name, u := range a.Upstreams {
		s.Upstreams[name] = storedUpstream{u.App}
	}
	return s
}

func (s storedApp) load() renderer.App {
	a := renderer.App{AppSpec: renderer.AppSpec{
		Name: s.Name, Type: s.Type, Image: s.Image, Version: s.Version, Replicas: s.Replicas, Owner: s.Stack,
		SecretsVersion: s.SecretsVersion,
		Environment:    s.Environment, Limits: s.Limits, Config: s.Config, Profiles: s.Profiles, Devices: s.Devices, Network: s.Network,
		StoragePool: s.StoragePool, Container: s.Container.load(), Lifecycle: renderer.Lifecycle(s.Lifecycle), Backup: s.Backup.load(),
		Health: s.Health.load(), IgnoresImageCheck: s.IgnoresImageCheck, HealthTimeoutSet: s.HealthTimeoutSet, HealthGuessed: s.HealthGuessed,
		Files: mapSlice(s.Files, storedFile.load), Volumes: mapSlice(s.Volumes, storedVolume.load), Upstreams: map[string]renderer.Upstream{},
		Tmpfs: mapSlice(s.Tmpfs, func(t storedTmpfs) renderer.Tmpfs { return renderer.Tmpfs(t) }),
		Ports: mapSlice(s.Ports, func(p storedPublished) app.Published { return app.Published(p) }),
	}}
	for name, u := range s.Upstreams {
		a.Upstreams[name] = renderer.Upstream{App: u.App}
	}
	return a
}

func storeFile(f renderer.File) storedFile {
	return storedFile{Path: f.Path, Mode: f.Mode, UID: f.UID, GID: f.GID, Secret: f.Secret, ForUser: f.ForUser}
}

func (f storedFile) load() renderer.File {
	return renderer.File{Path: f.Path, Mode: f.Mode, UID: f.UID, GID: f.GID, Secret: f.Secret, ForUser: f.ForUser}
}

func storeVolume(v renderer.Volume) storedVolume {
	s := storedVolume{Name: v.Name, Path: v.Path, Shared: v.Shared, Existing: v.Existing, Mode: v.Mode, ReadOnly: v.ReadOnly, Subpath: v.Subpath, Size: v.Size}
	s.ShareSafe = v.ShareSafe
	if v.Common != nil {
		s.Stack = &storedStackVolume{Stack: v.Common.Owner, Key: v.Common.Key, Empty: v.Common.Empty, Named: v.Common.Named, File: v.Common.File}
		s.Stack.Folder = v.Common.Folder
	}
	return s
}

func (s storedVolume) load() renderer.Volume {
	v := renderer.Volume{
		Name: s.Name, Path: s.Path, Shared: s.Shared, Existing: s.Existing, Mode: s.Mode, ReadOnly: s.ReadOnly, Subpath: s.Subpath, Size: s.Size,
		ShareSafe: s.ShareSafe,
	}
	if s.Stack != nil {
		v.Common = &renderer.CommonVolume{Owner: s.Stack.Stack, Key: s.Stack.Key, Empty: s.Stack.Empty, Named: s.Stack.Named, File: s.Stack.File}
		v.Common.Folder = s.Stack.Folder
	}
	return v
}

func storeContainer(c renderer.Container) storedContainer {
	return storedContainer{
		Command: c.Command, Args: c.Args, User: c.User, WorkingDir: c.WorkingDir, StopSignal: c.StopSignal, Init: c.Init, Options: c.Options,
		Hosts: mapSlice(c.Hosts, func(h renderer.Host) storedHost { return storedHost(h) }),
	}
}

func (s storedContainer) load() renderer.Container {
	return renderer.Container{
		Command: s.Command, Args: s.Args, User: s.User, WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, Init: s.Init, Options: s.Options,
		Hosts: mapSlice(s.Hosts, func(h storedHost) renderer.Host { return renderer.Host(h) }),
	}
}

func storeHealth(h *renderer.Health) *storedHealth {
	if h == nil {
		return nil
	}
	s := &storedHealth{HTTP: (*storedHTTP)(h.HTTP), TCP: (*storedTCP)(h.TCP)}
	if h.Exec != nil {
		s.Exec = &storedExec{Command: h.Exec.Command, Listens: h.Exec.Listens}
	}
	return s
}

func (s *storedHealth) load() *renderer.Health {
	if s == nil {
		return nil
	}
	h := &renderer.Health{HTTP: (*renderer.HTTPProbe)(s.HTTP), TCP: (*renderer.TCPProbe)(s.TCP)}
	if s.Exec != nil {
		h.Exec = &renderer.ExecProbe{Command: s.Exec.Command, Listens: s.Exec.Listens}
	}
	return h
}

// mapSlice returns the result of applying convert to every element. It returns nil for an empty slice.
func mapSlice[From, To any](all []From, convert func(From) To) []To {
	var converted []To
	for _, one := range all {
		converted = append(converted, convert(one))
	}
	return converted
}

func storeBackup(b app.Backup) storedBackup {
	return storedBackup{To: b.To, MaxPause: b.MaxPause, Scope: storedScope(b.Scope)}
}

func (s storedBackup) load() app.Backup {
	return app.Backup{To: s.To, MaxPause: s.MaxPause, Scope: app.Scope(s.Scope)}
}
