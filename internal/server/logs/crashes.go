package logs

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// An instance keeps crashing if it was restarted several times within an hour, and has not yet run much longer than between those restarts.
const (
	restarts = 3
	window   = time.Hour
	grace    = time.Minute
)

// Crashes describes an instance that keeps crashing.
type Crashes struct {
	Restarts    int // as far as the log still has them
	First, Last time.Time
	Output      string // of the last run that has ended
}

// FindCrashes returns nil unless an instance keeps crashing. It sends requests only if the instance was restarted lately.
func FindCrashes(ctx context.Context, server Incus, i *inventory.Instance, now time.Time) (*Crashes, error) {
	v := In(i.Devices)
	if v == (Volume{}) {
		return findByPace(ctx, server, i, now)
	}
	if i.Restarted == nil || (i.Running() && now.Sub(i.Restarted.Last) > 2*window) {
		return nil, nil
	}
	runs, err := Restarts(ctx, server, i)
	if err != nil {
		return nil, err
	}
	var starts []time.Time
	for _, run := range runs {
		starts = append(starts, run.Start)
	}
	if !keepsCrashing(starts, i.Running(), now) {
		return nil, nil
	}
	c := &Crashes{Restarts: len(runs), First: runs[0].Start, Last: runs[len(runs)-1].Start}
	ended := "/" + runs[len(runs)-2].File // the last run may have begun since the refresh
	found, err := server.FindFiles(ctx, v.tree(), []string{ended})
	if found[ended] != nil {
		c.Output = found[ended].Content
	}
	return c, err
}

// findByPace is FindCrashes for a member of a cluster that has no log, and would otherwise count as starting for ever. It reads the time
// that the launcher keeps to delay the starts of a program that keeps exiting.
func findByPace(ctx context.Context, server Incus, i *inventory.Instance, now time.Time) (*Crashes, error) {
	isMember := app.LayoutOf(i.Config).IsCluster
	if !isMember || !i.Watched || now.Sub(i.LastStart) > grace {
		return nil, nil
	}

	files, err := server.OpenTree(ctx, incus.FileTree{Instance: i.Name})
	if err != nil {
		return nil, err
	}
	defer files.Close()
	info, err := files.Stat(launcher.Path)
	if err != nil || !launcher.WasDelayed(info.ModTime(), i.LastStart) {
		return nil, err
	}
	return &Crashes{Restarts: restarts, First: i.LastStart.Add(-grace), Last: i.LastStart}, nil
}

// Restarts returns the runs of an instance since an apply has last started it, as far as its log still has them.
func Restarts(ctx context.Context, server Incus, i *inventory.Instance) (runs []launcher.Run, err error) {
	v := In(i.Devices)
	if v == (Volume{}) || i.Restarted == nil {
		return nil, nil
	}

	files, err := server.ListFiles(ctx, v.tree(), "/")
	for _, file := range slices.Sorted(slices.Values(files)) {
		if run, ok := launcher.ParseRun(file); ok && run.Generation == i.Tags.Generation && run.Start.After(i.Restarted.Since) {
			runs = append(runs, run)
		}
	}
	return runs, err
}

func keepsCrashing(starts []time.Time, running bool, now time.Time) bool {
	calm, crashes := CrashLoopEnd(starts)
	return crashes && (!running || !now.After(calm))
}

// CrashLoopEnd reports whether an instance with some restarts keeps crashing, and returns until when it has to run for that to be over.
func CrashLoopEnd(starts []time.Time) (calm time.Time, crashes bool) {
	if len(starts) < restarts {
		return time.Time{}, false
	}
	last := starts[len(starts)-1]
	span := last.Sub(starts[len(starts)-restarts])
	return last.Add(span + grace), span <= window
}
