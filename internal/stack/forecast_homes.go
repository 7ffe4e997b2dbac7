package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// tellHomes repeats itself only if a volume changes its home. Each update names the data that its rollback leaves out.
func (c *checker) tellHomes() {
	if text := c.homesText(); text != "" {
		c.found.warnings.Add(app.Warning{Title: "Storage of the volumes", Text: text, Kind: app.Once})
	}
}

// homesText says where each volume lives, and why; empty without shared_storage.
func (f facts) homesText() string {
	switch {
	case f.SharedStorage == "":
		return ""
	case f.cluster == nil:
		return "all volumes are local, because the server is no cluster."
	case f.Node != "":
		return "all volumes are local, because the stack has the argument node."
	}

	var lines []string
	folders := f.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(f.homes)) {
		lines = append(lines, fmt.Sprintf("  %s: %s (%s)", f.asWritten(key), cmp.Or(folders[key], "local"), f.homes[key].why))
	}
	for _, s := range f.Project.Services {
		a, _ := f.appOf(s, f.images[s.Name])
		for _, v := range a.Volumes {
			if isOwn(v) {
				lines = append(lines, fmt.Sprintf("  %s:%s: local (each replica has its own)", s.Name, v.Path))
			}
		}
	}

	head := "no rollback restores the volumes in shared storage."
	if len(folders) == 0 {
		head = "no volume is in shared storage."
	}
	return strings.TrimSpace(head + "\n\n" + strings.Join(lines, "\n"))
}
