package mount

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Point is a mounted file system.
type Point struct {
	Path string // relative to the folder that was passed to Below; "/" is that folder itself
	Kind string // file system type
}

// Below lists the file systems that make up a folder of a running container: first the file system that contains the folder, and then the visible
// mounts below the folder, parents before children. It skips ZFS snapshots.
func Below(ctx context.Context, server Incus, instance, folder string) ([]Point, error) {
	container, err := server.OpenInstanceFiles(ctx, instance)
	if err != nil {
		return nil, err
	}
	defer container.Close()
	mounts, err := readTable(container)
	if err != nil {
		return nil, err
	}

	all := []Point{{"/", mounts.mountAt(folder).fsType}}
	for _, e := range mounts.entries {
		rest, isBelow := strings.CutPrefix(e.mountPoint, folder+"/")
		if isBelow && mounts.isVisible(e) && !strings.Contains(e.mountPoint, "/.zfs/") {
			all = append(all, Point{path.Join("/", rest), e.fsType})
		}
	}
	slices.SortFunc(all, func(a, b Point) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

// readTable reads the mount table of a running container.
func readTable(container *incus.InstanceFiles) (table, error) {
	text, err := container.Read(tablePath)
	if err != nil {
		return table{}, fmt.Errorf("could not read %s: %w", tablePath, err)
	}
	return parseTable(text)
}
