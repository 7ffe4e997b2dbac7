package container

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lxc"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// This file tells which containers can hold back their clients during an update (launcher.Hold), and gives that ability to those of earlier releases.

// AllowsHold reports whether the settings of a container let its watcher run as root and read the instance's tags.
func AllowsHold(s site.Site, spec renderer.Spec) bool {
	setsCommand := lxc.SetsCommand(spec.Config[renderer.RawLXCKey] + "\n" + profileValue(s, renderer.RawLXCKey))
	return AllowsLowLevel(s) && hasGuestAPI(s, spec) && !setsCommand
}

func hasGuestAPI(s site.Site, spec renderer.Spec) bool {
	return app.IsTrue(cmp.Or(configValue(s, spec, "security.guestapi"), "true"))
}

// HasWatcher reports whether a new container gets a watcher.
func (s *Setup) HasWatcher(spec renderer.Spec) bool {
	return s != nil && s.whyNoLauncher(spec) == "" && s.launcherSettings(spec).HasWatcher
}

// HasOutdatedLauncher reports whether an instance's watcher is from a release that ignores launcher.HoldKey.
func HasOutdatedLauncher(config map[string]string) bool {
	settings, _ := launcher.Parse(config[launcher.Key])
	return settings.HasWatcher && !settings.HeedsHold
}

// verifiedCopy matches the size and the digest in the hook of the NAT cleaner.
var verifiedCopy = regexp.MustCompile(`head -c \d+ (.*?)"[0-9a-f]{64} `)

// CurrentLauncher returns the file and the configuration that give a stopped instance the launcher of this release, which reads the settings of all
// earlier ones.
func CurrentLauncher(i *incus.Instance) (renderer.File, map[string]string) {
	program := binary.For(i.Architecture)
	settings, _ := launcher.Parse(i.Config[launcher.Key])
	settings.HeedsHold = true

	verification := fmt.Sprintf(`head -c %d ${1}"%x `, len(program), sha256.Sum256([]byte(program)))
	lines, filter := renderer.CutPortFilter(i.Config[renderer.RawLXCKey]) // the filter has a program of its own
	lines = verifiedCopy.ReplaceAllString(lines, verification)
	config := map[string]string{launcher.Key: settings.Text(), renderer.RawLXCKey: renderer.WithPortFilter(lines, filter)}
	return renderer.File{Path: launcher.Path, Content: program, Mode: 0o755}, config
}
