package keepalived

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Format0 changes the results of Files into the files of format 0. It leaves other files as they are.
func Format0(files []renderer.File) {
	for n, f := range files {
		switch f.Path {
		case configPath:
			files[n].Content = strings.Replace(withoutPenalty(f.Content), "all replicas of the App", "all members of the App", 1)
			files[n].HashedAs = ""
		case notePath:
			files[n].Content = "#!/bin/sh\necho \"$3\" >/run/homelab-ops-vrrp\n"
		}
	}
}
