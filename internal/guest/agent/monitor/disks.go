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

// This file measures the mounts that containers write to: volumes, root disks, folders of the server, shares and tmpfs.

const (
	// diskPause is the time between two measurements of an instance. Incus starts a process for each.
	diskPause = time.Minute
	// poolPause takes its mount if only the pools limit the instance.
	poolPause = 10 * time.Minute
	// diskLimit is the time for one instance. A look begins no further one after it.
	diskLimit = 5 * time.Second
	// mountDelay is how long an instance must have run. An instance that keeps crashing is left alone.
	mountDelay = 15 * time.Second
	// A large disk is not full while it has plenty of bytes left. Its trouble ends at easedPlenty.
	plenty, easedPlenty = 50 << 30, 65 << 30
)

// reading is the space of a mount at one time.
type reading struct {
	mount.Space
	disk string // the same for mounts that fill up together
	at   time.Time
}

// disks is the latest measurement of an instance.
type disks struct {
	spaces map[string]reading // by the name of the mount; nil until it has succeeded
	config string
	due    time.Time
	failed time.Duration // the pause after a failure. It grows, because each look at a dead NAS leaves a thread that waits.
}

// writableMount is where an instance can write.
type writableMount struct {
	name string
	pool string // empty outside the pools
}

// mountsOf returns the mounts of an instance by their paths in it.
func mountsOf(raw incus.Instance) map[string]writableMount {
	all := map[string]writableMount{}
	for name, device := range raw.ExpandedDevices {
		if device["type"] != "disk" || name == app.LogDevice {
			continue
		}

		at := path.Join("/", launcher.FinalPath(device["path"]))
		volume, _, _ := strings.Cut(device["source"], "/")
		switch folder, isFolder := app.ServerData(device); {
		case at == "/":
			all[at] = writableMount{"the root disk of " + raw.Name, device["pool"]}
		case device["pool"] != "":
			all[at] = writableMount{"volume " + volume, device["pool"]}
		case isFolder:
			all[at] = writableMount{name: "the disk of " + folder}
		case !app.IsHostPath(device):
			all[at] = writableMount{name: raw.Name + "'s " + at}
		}
	}

	settings, _ := launcher.Parse(raw.Config[launcher.Key])
	for _, share := range settings.Shares {
		all[share.Path] = writableMount{name: "share " + share.String()}
	}
	return all
}

// hasOwnLimit reports whether a volume can be full while its pool is not.
func hasOwnLimit(volume mount.Space, pool incus.PoolSpace) bool {
	if volume.Kind == "zfs" { // its size is the sum of its data and the free space
		return volume.Free < pool.Free()/2
	}
	return volume.HasQuota || volume.Size != pool.Total
}

// measure returns the mounts of an instance that have a limit of their own.
func (m *Monitor) measure(ctx context.Context, raw incus.Instance, pools []restore.PoolUsage) (map[string]reading, error) {
	ctx, stop := context.WithTimeout(ctx, diskLimit)
	defer stop()
	mounts := mountsOf(raw)
	found, err := mount.ReadSpaces(ctx, m.Incus, raw.Name, slices.Collect(maps.Keys(mounts)))
	if err != nil {
		return nil, err
	}

	node := backup.Agent{Instance: raw}.Node()
	all := map[string]reading{}
	for at, p := range mounts {
		pool := slices.IndexFunc(pools, func(g restore.PoolUsage) bool { return g.Pool == p.pool && g.Node == node })
		for below, space := range found[at] {
			isOfPool := pool >= 0 && (below != "" || !hasOwnLimit(space, pools[pool].PoolSpace))
			if isOfPool {
				continue
			}

			name := mask.Plain(p.name + below)
			if node != "" {
				name += " on node " + node
			}
			r := reading{Space: space, disk: name, at: m.Clock.Now()}
			if p.pool == "" && !space.HasQuota {
				r.disk = fmt.Sprintf("%s %s %d", node, space.Device, space.Size)
			}
			all[name] = r
		}
	}
	return all, nil
}

// containers returns the user's containers that serve, or should.
func (p project) containers() []incus.Instance {
	return p.Where(func(raw incus.Instance) bool {
		isActive := raw.Config[app.KeyPhase] == string(app.Active)
		isResting := !raw.Running() && (raw.Config[app.KeyHalted] != "" || raw.Config[app.KeyEnds] != "")
		return isActive && !isResting && raw.Type == "container" && !isOurs(raw.Config) && !temporary.IsInstance(raw.Name)
	})
}

// measureDue begins with the instances that have waited longest.
func (m *Monitor) measureDue(ctx context.Context, p project, pools []restore.PoolUsage) {
	all, known := p.containers(), m.disks
	m.disks = map[string]*disks{}
	for _, raw := range all {
		config := raw.Config[app.KeySpec] + raw.Config[app.KeyInPlace]
		m.disks[raw.Name] = &disks{config: config}
		if d := known[raw.Name]; d != nil && d.config == config {
			m.disks[raw.Name] = d
		}
	}
	slices.SortStableFunc(all, func(a, b incus.Instance) int { return m.disks[a.Name].due.Compare(m.disks[b.Name].due) })

	now := m.Clock.Now()
	for _, raw := range all {
		d := m.disks[raw.Name]
		if now.Before(d.due) || m.Clock.Now().Sub(now) >= diskLimit {
			return
		}
		if !raw.Running() || now.Sub(raw.LastUsedAt) < mountDelay || m.isLocked(ctx, ownerOf(raw.Config)) {
			continue
		}

		spaces, err := m.measure(ctx, raw, pools)
		if err != nil {
			m.Log.Printf("could not measure the disks of %s: %s", raw.Name, err)
			d.failed = min(max(2*d.failed, Pause), time.Hour)
			d.due = now.Add(d.failed)
			continue
		}
		d.note(spaces, now)
	}
}

func (d *disks) note(spaces map[string]reading, now time.Time) {
	d.spaces = spaces
	d.failed = 0
	d.due = now.Add(diskPause)
	if len(spaces) == 0 {
		d.due = now.Add(poolPause)
	}
}

// lookAtDisks keeps the trouble of a mount open while its instance can't be measured.
func (m *Monitor) lookAtDisks(ctx context.Context, p project, pools []restore.PoolUsage, s sight) {
	m.measureDue(ctx, p, pools)

	scopes := map[string][]string{} // by mount
	mounts := map[string][]string{} // by disk
	latest := map[string]reading{}  // likewise
	for _, raw := range p.containers() {
		d, scope := m.disks[raw.Name], "disks of "+raw.Config[app.KeyApp]
		if d.spaces == nil || !raw.Running() {
			s.unclear[scope] = true
			continue
		}

		for name, r := range d.spaces {
			s.unclear[name] = s.unclear[name] || r.Device == ""
			scopes[name] = []string{name, scope, ofOwner(ownerOf(raw.Config)), allNodes}
			mounts[r.disk] = append(mounts[r.disk], name)
			if r.at.After(latest[r.disk].at) {
				latest[r.disk] = r
			}
		}
	}

	for disk, r := range latest {
		for _, name := range m.ledger.subjectsAmong(mounts[disk]) {
			if m.isDiskFull(name, r.Space) {
				s.troubles[name] = Alert{Kind: full, Text: describeFull(name, r.Space), Scopes: scopes[name]}
			}
		}
	}
}

// subjectsAmong returns those mounts of one disk that were reported, or else its first.
func (l *AlertState) subjectsAmong(mounts []string) []string {
	open := slices.DeleteFunc(slices.Clone(mounts), func(name string) bool { return l.Open[name].Kind != full })
	if len(open) > 0 {
		return open
	}
	return []string{slices.Min(mounts)}
}

func (m *Monitor) isDiskFull(name string, space mount.Space) bool {
	enough := uint64(plenty)
	if m.ledger.Open[name].Kind == full {
		enough = easedPlenty
	}
	if space.Free >= enough {
		return m.isFull(name, space.FilePercent)
	}
	return m.isFull(name, space.Percent())
}

func describeFull(name string, space mount.Space) string {
	if space.FilePercent == space.Percent() {
		return fmt.Sprintf("%s has %d%% of the files that it can take", name, space.FilePercent)
	}
	return fmt.Sprintf("%s is %d%% full, with %s free", name, space.Percent(), humanize.IBytes(space.Free))
}

// diskLines measures all containers, for the command `status`.
func (m *Monitor) diskLines(ctx context.Context, p project, pools []restore.PoolUsage) (lines []string) {
	all := map[string]reading{}
	for _, raw := range p.containers() {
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
		if r := all[name]; r.Device == "" {
			lines = append(lines, name+": unknown")
		} else if r.Size > 0 {
			lines = append(lines, fmt.Sprintf("%s: %d%% used", name, r.Percent()))
		}
	}
	return lines
}
