package logs

import (
	"context"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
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
	if v == (Volume{}) || i.Restarted == nil || (i.Running() && now.Sub(i.Restarted.Last) > 2*window) {
		return nil, nil
	}
	tree := incus.FileTree{Pool: v.Pool, Volume: v.Name}
	files, err := server.ListFiles(ctx, tree, "/")
	if err != nil {
		return nil, err
	}
	var runs []launcher.Run
	for _, file := range slices.Sorted(slices.Values(files)) {
		if run, ok := launcher.ParseRun(file); ok && run.Generation == i.Tags.Generation && run.Start.After(i.Restarted.Since) {
			runs = append(runs, run)
		}
	}
	if !keepsCrashing(runs, i.Running(), now) {
		return nil, nil
	}
	c := &Crashes{Restarts: len(runs), First: runs[0].Start, Last: runs[len(runs)-1].Start}
	ended := "/" + runs[len(runs)-2].File // the last run may have begun since the refresh
	found, err := server.FindFiles(ctx, tree, []string{ended})
	if found[ended] != nil {
		c.Output = found[ended].Content
	}
	return c, err
}

func keepsCrashing(runs []launcher.Run, running bool, now time.Time) bool {
	if len(runs) < restarts {
		return false
	}
	last := runs[len(runs)-1].Start
	span := last.Sub(runs[len(runs)-restarts].Start)
	return span <= window && (!running || now.Sub(last) <= span+grace)
}
