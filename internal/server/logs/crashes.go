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

// An instance is in a crash loop if its last minRestarts restarts happened within crashWindow. The loop is over once the instance has been running
// for as long as those restarts took, plus gracePeriod.
const (
	minRestarts = 3
	crashWindow = time.Hour
	gracePeriod = time.Minute
)

// Crashes describes the crash loop of an instance.
type Crashes struct {
	Restarts    int       // the number of restarts that are still in the log
	First, Last time.Time // times of the first and the last of those restarts
	Output      string    // output of the last run that has ended
}

// FindCrashes returns a description of an instance's crash loop, or nil if it is not in one. It sends requests only if the instance was restarted
// recently, or is stopped after a restart.
func FindCrashes(ctx context.Context, server Incus, i *inventory.Instance, now time.Time) (*Crashes, error) {
	v := In(i.Devices)
	if v == (Volume{}) {
		return findCrashesWithoutLog(ctx, server, i, now)
	}
	if i.Restarted == nil || (i.Running() && now.Sub(i.Restarted.Last) > 2*crashWindow) {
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
	ended := "/" + runs[len(runs)-2].File // the last run may have only just begun
	found, err := server.FindFiles(ctx, v.tree(), []string{ended})
	if found[ended] != nil {
		c.Output = found[ended].Content
	}
	return c, err
}

// findCrashesWithoutLog detects the crash loop of a cluster member that has no log volume, which would otherwise count as starting forever. The
// launcher (the provider's program that starts the container's software) delays the starts of a program that keeps exiting, and records that in the
// modification time of its own file.
func findCrashesWithoutLog(ctx context.Context, server Incus, i *inventory.Instance, now time.Time) (*Crashes, error) {
	isMember := app.LayoutOf(i.Config).IsCluster
	if !isMember || !i.Watched || now.Sub(i.LastStart) > gracePeriod {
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
	return &Crashes{Restarts: minRestarts, First: i.LastStart.Add(-gracePeriod), Last: i.LastStart}, nil
}

// Restarts returns the runs of an instance since it was last started by an apply, oldest first. It only finds runs that are still in the log.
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

// keepsCrashing reports whether an instance with the given restart times is still in a crash loop.
func keepsCrashing(starts []time.Time, running bool, now time.Time) bool {
	loopEnd, crashes := CrashLoopEnd(starts)
	return crashes && (!running || !now.After(loopEnd))
}

// CrashLoopEnd reports whether the given restart times, oldest first, form a crash loop. It also returns the time until which the instance has to
// keep running for the loop to be over.
func CrashLoopEnd(starts []time.Time) (end time.Time, crashes bool) {
	if len(starts) < minRestarts {
		return time.Time{}, false
	}
	last := starts[len(starts)-1]
	span := last.Sub(starts[len(starts)-minRestarts])
	return last.Add(span + gracePeriod), span <= crashWindow
}
