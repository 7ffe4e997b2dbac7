package keepalived

import (
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Format0 modifies the files that Files generates so that they have the content that they had in format 0, the first version of the provider's stored data.
// This reproduces the hashes of instances from that time; see renderer.Format0Renderer. Other files are left unchanged.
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
