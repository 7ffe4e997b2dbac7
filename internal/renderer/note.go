package renderer

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// seeds are the user.* keys that cloud-init reads. It does so only on first boot, so changes affect only new instances.
var seeds = []string{"user.meta-data", "user.network-config", "user.user-data", "user.vendor-data"}

// IsAnnotation reports whether an Incus key is only a note for people and other tools, without an effect on the instance. The
// provider changes notes while the instance runs, and keeps notes that were set outside Terraform.
func IsAnnotation(key string) bool {
	return strings.HasPrefix(key, "user.") && !slices.Contains(seeds, key) && key != app.KeyContent
}
