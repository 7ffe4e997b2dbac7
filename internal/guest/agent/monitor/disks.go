package monitor

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// This file raises alerts for full disks. It measures every mount that a container can write to: volumes, root disks, folders of the server, network
// shares and tmpfs. A mount that is limited only by its storage pool is left to checkPools.

const (
	// diskInterval is the time between two measurements of an instance. A measurement is expensive, because Incus starts a process for it.
	diskInterval = time.Minute
	// poolOnlyInterval is used instead if all mounts of the instance are limited only by their pools.
	poolOnlyInterval = 10 * time.Minute
	// measureTimeout is the timeout for measuring one instance. A poll also starts no further measurement after this much time.
	measureTimeout = 5 * time.Second
	// minUptimeForMeasuring is how long an instance must have been running before it is measured, so that one in a crash loop is left alone.
	minUptimeForMeasuring = 15 * time.Second
	// A large disk doesn't count as full while it has ampleBytes free, whatever the percentage. Once it has an alert, it needs ampleBytesToResolve.
	ampleBytes, ampleBytesToResolve = 50 << 30, 65 << 30
)

// mountUsage is one measurement of a mount.
type mountUsage struct {
	mount.Space
	diskID     string // identifies the underlying disk; mounts that fill up together have the same value
	measuredAt time.Time
}

// diskState holds the latest measurement of an instance, and the schedule for the next one.
type diskState struct {
	usageByMount    map[string]mountUsage // keyed by the mount's name; nil until a measurement has succeeded
	configHash      string                // identifies the instance's configuration; the state is reset when it changes
	nextMeasurement time.Time
	// backoff is the delay after a failed measurement. It grows, because each attempt to measure a dead NAS leaves a blocked thread behind.
	backoff time.Duration
}

// writableMount is a mount that an instance can write to.
type writableMount struct {
	name string // how alerts refer to the mount
	pool string // empty if the mount is not in a storage pool
}

// mountsOf returns the writable mounts of an instance, keyed by their path inside the instance.
func mountsOf(raw incus.Instance) map[string]writableMount {
	all := map[string]writableMount{}
	for name, device := range raw.ExpandedDevices {
		if device["type"] != "disk" || name == app.LogDevice {
			continue
		}

		at := path.Join("/", launcher.FinalPath(device["path"]))
		volume, _, _ := strings.Cut(device["source"], "/")
		switch folder, isFolder := app.ServerDataPath(device); { // isFolder: a folder of the server that may hold the user's data
		case at == "/":
			all[at] = writableMount{"the root disk of " + raw.Name, device["pool"]}
		case device["pool"] != "":
			all[at] = writableMount{"volume " + volume, device["pool"]}
		case isFolder:
			all[at] = writableMount{name: "the disk of " + folder}
		case !app.IsHostPath(device): // neither a volume nor a path of the server, such as a tmpfs
			all[at] = writableMount{name: raw.Name + "'s " + at}
		}
	}

	// Network shares are not Incus devices. They are listed in the settings of the launcher, the provider's init process in the instance.
	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	for _, share := range settings.Shares {
		all[share.Path] = writableMount{name: "share " + share.String()}
	}
	return all
}

// hasOwnLimit reports whether a volume can be full while its pool is not.
func hasOwnLimit(volume mount.Space, pool incus.PoolSpace) bool {
	if volume.Kind == "zfs" { // ZFS reports a volume's size as its data plus the free space, so compare the free space instead
		return volume.Free < pool.Free()/2
	}
	return volume.HasQuota || volume.Size != pool.Total
}

// measure returns the usage of those mounts of an instance that can fill up independently of a storage pool, keyed by the mount's name.
func (m *Monitor) measure(ctx context.Context, raw incus.Instance, pools []restore.PoolUsage) (map[string]mountUsage, error) {
	ctx, stop := context.WithTimeout(ctx, measureTimeout)
	defer stop()
	mounts := mountsOf(raw)
	found, err := mount.ReadSpaces(ctx, m.Incus, raw.Name, slices.Collect(maps.Keys(mounts)))
	if err != nil {
		return nil, err
	}

	node := backup.Agent{Instance: raw}.Node() // works for any instance, not only for agents; "" on a standalone server
	all := map[string]mountUsage{}
	for mountPath, mounted := range mounts {
		poolIndex := slices.IndexFunc(pools, func(g restore.PoolUsage) bool { return g.Pool == mounted.pool && g.Node == node })
		// subpath is "" for the mount itself, or else the path of another file system that is mounted below it.
		for subpath, space := range found[mountPath] {
			isLimitedByPool := poolIndex >= 0 && (subpath != "" || !hasOwnLimit(space, pools[poolIndex].PoolSpace))
			if isLimitedByPool {
				continue
			}

			name := mask.Plain(mounted.name + subpath)
			if node != "" {
				name += " on node " + node
			}
			usage := mountUsage{Space: space, diskID: name, measuredAt: m.Clock.Now()}
			if mounted.pool == "" && !space.HasQuota { // it fills up together with all other mounts of the same file system
				usage.diskID = fmt.Sprintf("%s %s %d", node, space.Device, space.Size)
			}
			all[name] = usage
		}
	}
	return all, nil
}

// activeContainers returns the user's active containers, except those that are stopped on purpose or are jobs that have exited.
func (p project) activeContainers() []incus.Instance {
	return p.Where(func(raw incus.Instance) bool {
		isActive := raw.Config[app.KeyPhase] == string(app.Active)
		isResting := !raw.Running() && (raw.Config[app.KeyHalted] != "" || raw.Config[app.KeyExitPolicy] != "")
		return isActive && !isResting && raw.Type == "container" && !isHelper(raw.Config) && !temporary.IsInstance(raw.Name)
	})
}

// measureDue measures the containers that are due, longest overdue first, and stores the results in m.disks.
func (m *Monitor) measureDue(ctx context.Context, p project, pools []restore.PoolUsage) {
	all, known := p.activeContainers(), m.disks
	m.disks = map[string]*diskState{}
	for _, raw := range all {
		config := raw.Config[app.KeySpec] + raw.Config[app.KeyInPlace] // two hashes that together cover the instance's settings
		m.disks[raw.Name] = &diskState{configHash: config}
		if d := known[raw.Name]; d != nil && d.configHash == config {
			m.disks[raw.Name] = d
		}
	}
	slices.SortStableFunc(all, func(a, b incus.Instance) int {
		return m.disks[a.Name].nextMeasurement.Compare(m.disks[b.Name].nextMeasurement)
	})

	now := m.Clock.Now()
	for _, raw := range all {
		d := m.disks[raw.Name]
		if now.Before(d.nextMeasurement) || m.Clock.Now().Sub(now) >= measureTimeout {
			return
		}
		justStarted := now.Sub(raw.LastUsedAt) < minUptimeForMeasuring
		if !raw.Running() || justStarted || m.isLocked(ctx, ownerOf(raw.Config)) { // isLocked: an apply or a backup may be changing the instance
			continue
		}

		spaces, err := m.measure(ctx, raw, pools)
		if err != nil {
			m.Log.Printf("could not measure the disks of %s: %s", raw.Name, err)
			d.backoff = min(max(2*d.backoff, PollInterval), time.Hour)
			d.nextMeasurement = now.Add(d.backoff)
			continue
		}
		d.record(spaces, now)
	}
}

// record stores a successful measurement, and schedules the next one.
func (d *diskState) record(spaces map[string]mountUsage, now time.Time) {
	d.usageByMount = spaces
	d.backoff = 0
	d.nextMeasurement = now.Add(diskInterval)
	if len(spaces) == 0 {
		d.nextMeasurement = now.Add(poolOnlyInterval)
	}
}

// checkDisks raises an alert for each disk that is nearly full. An open alert is not resolved while its instance can't be measured: the
// alert lists what it depends on as its scopes, and checkDisks marks those as unknown.
func (m *Monitor) checkDisks(ctx context.Context, p project, pools []restore.PoolUsage, result pollResult) {
	m.measureDue(ctx, p, pools)

	scopes := map[string][]string{}   // the scopes of each mount's alert: the mount, its App's disks, its stack or App, and the nodes
	mounts := map[string][]string{}   // the names of the mounts on each disk
	latest := map[string]mountUsage{} // the newest measurement of each disk
	for _, raw := range p.activeContainers() {
		d, scope := m.disks[raw.Name], "disks of "+raw.Config[app.KeyApp]
		if d.usageByMount == nil || !raw.Running() {
			result.unknownScopes[scope] = true
			continue
		}

		for name, usage := range d.usageByMount {
			isUnresponsive := usage.Device == ""
			result.unknownScopes[name] = result.unknownScopes[name] || isUnresponsive
			scopes[name] = []string{name, scope, ownerScope(ownerOf(raw.Config)), scopeNodes}
			mounts[usage.diskID] = append(mounts[usage.diskID], name)
			if usage.measuredAt.After(latest[usage.diskID].measuredAt) {
				latest[usage.diskID] = usage
			}
		}
	}

	for disk, usage := range latest {
		for _, name := range m.state.subjectsAmong(mounts[disk]) {
			if m.isDiskFull(name, usage.Space) {
				result.alerts[name] = Alert{Kind: kindFull, Text: describeFull(name, usage.Space), Scopes: scopes[name]}
			}
		}
	}
}

// subjectsAmong chooses which of the mounts of one disk to raise alerts for, so that a full disk is reported only once. It returns the mounts that
// already have an open alert, or else the alphabetically first mount.
func (s *AlertState) subjectsAmong(mounts []string) []string {
	open := slices.DeleteFunc(slices.Clone(mounts), func(name string) bool { return s.Open[name].Kind != kindFull })
	if len(open) > 0 {
		return open
	}
	return []string{slices.Min(mounts)}
}

// isDiskFull reports whether a mount is running out of bytes or inodes. If it has ample free bytes, only the inodes count.
func (m *Monitor) isDiskFull(name string, space mount.Space) bool {
	enough := uint64(ampleBytes)
	if m.state.Open[name].Kind == kindFull {
		enough = ampleBytesToResolve
	}
	if space.Free >= enough {
		return m.isFull(name, space.FilePercent)
	}
	return m.isFull(name, space.Percent())
}

func describeFull(name string, space mount.Space) string {
	if space.FilePercent == space.Percent() { // the inodes are at least as scarce as the bytes
		return fmt.Sprintf("%s has %d%% of the files that it can take", name, space.FilePercent)
	}
	return fmt.Sprintf("%s is %d%% full, with %s free", name, space.Percent(), humanize.IBytes(space.Free))
}

// diskLines measures all running containers now, and returns a line about each mount for the command `status`.
func (m *Monitor) diskLines(ctx context.Context, p project, pools []restore.PoolUsage) (lines []string) {
	all := map[string]mountUsage{}
	for _, raw := range p.activeContainers() {
		if !raw.Running() {
			continue
		}
		spaces, err := m.measure(ctx, raw, pools)
		if err != nil {
			lines = append(lines, fmt.Sprintf("the disks of %s: unknown", raw.Name))
		}
		maps.Copy(all, spaces)
	}

	for _, name := range slices.Sorted(maps.Keys(all)) {
		if usage := all[name]; usage.Device == "" { // the file system did not respond
			lines = append(lines, name+": unknown")
		} else if usage.Size > 0 {
			lines = append(lines, fmt.Sprintf("%s: %d%% used", name, usage.Percent()))
		}
	}
	return lines
}
