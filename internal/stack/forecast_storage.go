package stack

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// storageWarnings tells the user which volumes are local and which are in shared storage. It is shown again only if a volume changes its storage,
// because the downtime warning of each update already mentions the data that a rollback leaves out.
func (f facts) storageWarnings() app.Warnings {
	if text := f.storageText(); text != "" {
		return app.Warnings{{Title: "Storage of the volumes", Text: text, Kind: app.ShownOnce}}
	}
	return nil
}

// storageText lists where each volume is stored and why. It returns "" if shared_storage is not set.
func (f facts) storageText() string {
	switch {
	case f.builder.SharedStorage == "":
		return ""
	case f.builder.cluster == nil:
		return "all volumes are local, because the server is no cluster."
	case f.builder.Node != "":
		return "all volumes are local, because the stack has the argument node."
	}

	var lines []string
	folders := f.builder.sharedFolders()
	for _, key := range slices.Sorted(maps.Keys(f.builder.storageChoices)) {
		lines = append(lines, fmt.Sprintf("  %s: %s (%s)", f.builder.userVolumeName(key), cmp.Or(folders[key], "local"), f.builder.storageChoices[key].why))
	}
	for _, s := range f.builder.Project.Services {
		a, _ := f.builder.appOf(s, f.images[s.Name])
		for _, v := range a.Volumes {
			if isPerReplica(v) {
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
