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
	Path string // begins at the folder that was asked for, which is "/"
	Kind string
}

// Below returns the file system that has a folder of a running container, and then the visible ones below it, each after its parent.
func Below(ctx context.Context, server Incus, instance, folder string) ([]Point, error) {
	inside, err := server.OpenInstanceFiles(ctx, instance)
	if err != nil {
		return nil, err
	}
	defer inside.Close()
	mounts, err := readTable(inside)
	if err != nil {
		return nil, err
	}
	all := []Point{{"/", mounts.at(folder).kind}}
	for _, e := range mounts.entries {
		if rest, below := strings.CutPrefix(e.point, folder+"/"); below && mounts.at(e.point) == e && !strings.Contains(e.point, "/.zfs/") {
			all = append(all, Point{path.Join("/", rest), e.kind})
		}
	}
	slices.SortFunc(all, func(a, b Point) int { return strings.Compare(a.Path, b.Path) })
	return all, nil
}

func readTable(inside *incus.InstanceFiles) (table, error) {
	text, err := inside.Read(tablePath)
	if err != nil {
		return table{}, fmt.Errorf("could not read %s: %w", tablePath, err)
	}
	return parseTable(text)
}
