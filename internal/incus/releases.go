package incus

import (
	"fmt"
	"net/url"
	"strings"
)

// This file recognizes Incus releases with known problems, and advises on upgrades. A version number isn't always enough, because distributions backport
// fixes, so API extensions serve as markers for them.

// RecommendedExtension is the newest API extension of Incus 7.0.2, and is also in 7.5.1. It serves as a marker for the fixes in those releases that have
// no extension of their own.
const RecommendedExtension = "internal_debug_pprof"

// debianExtension is an API extension from November 2026, which Debian's package 7.0.2-4 received together with its security fixes.
const debianExtension = "network_allocations_project"

// IsDebianBuild reports whether the server is known to run Debian's package of Incus, and therefore uses skopeo 1.18.
func (s *Server) IsDebianBuild() bool {
	return s.Environment.ServerVersion == "7.0.2" && s.HasExtension(debianExtension)
}

// TrustsImages reports whether the server is known to be affected by GHSA-hw96-p258-g4jg: it passes an image's environment variables to a helper that runs
// as root.
//
// The fix has no API extension, but is newer than debianExtension. Later 7.0 releases may include the fix without that extension, and Zabbly's 7.0.2 does.
// For 7.0.2, a missing extension is therefore only conclusive on a system whose own package received both: Debian 13 and later.
func (s *Server) TrustsImages() bool {
	var patch int
	_, _ = fmt.Sscanf(s.Environment.ServerVersion, "7.0.%d", &patch) // stays 0 if the version is not 7.0.x
	hasOwnPackage := strings.HasPrefix(s.Environment.OSName, "Debian") && s.Environment.OSVersion != "12"
	return !s.HasExtension(debianExtension) && (patch < 2 || (patch == 2 && hasOwnPackage))
}

// WhyTrustsImages describes the evidence for TrustsImages, for use in a message.
func (s *Server) WhyTrustsImages() string {
	return fmt.Sprintf("`incus info` shows version %s without the API extension %s", s.Environment.ServerVersion, debianExtension)
}

// Recommended returns the tested release to which the server can be upgraded.
func (s *Server) Recommended() string {
	if s.IsPastLTS() {
		return "7.5.1"
	}
	return "7.0.2"
}

// IsPastLTS reports whether the server runs a monthly release newer than 7.0 LTS. Such a server can't be downgraded to 7.0.
func (s *Server) IsPastLTS() bool {
	var major, minor int
	_, _ = fmt.Sscanf(s.Environment.ServerVersion, "%d.%d", &major, &minor) // both stay 0 on error
	return major > 7 || (major == 7 && minor > 0)
}

// WhereToUpgrade returns instructions for getting the Recommended release on the server's operating system.
func (s *Server) WhereToUpgrade() string {
	system := s.Environment.OSName
	switch debian := strings.HasPrefix(system, "Debian"); {
	case debian && s.Environment.OSVersion == "13" && !s.IsPastLTS():
		return "Debian 13 has a newer Incus in its backports. Run as root on the server:\n" +
			"  echo 'deb YOUR_DEBIAN_MIRROR trixie-backports main' >/etc/apt/sources.list.d/trixie-backports.list\n" +
			"  apt update && apt install -t trixie-backports incus\n" +
			"An upgrade of Incus can't be undone"
	case debian || system == "Ubuntu":
		return "Packages of a newer Incus for " + system + " are at https://github.com/zabbly/incus"
	}
	return "For packages of a newer Incus, see https://linuxcontainers.org/incus/docs/main/installing/"
}

// LoginNeedsEncoding reports whether a login has characters that must be encoded in a URL. Incus accepts a login only as part of the
// registry's URL, and before 7.0.2 sends it to the registry without decoding it.
func LoginNeedsEncoding(username, password string) bool {
	return username != "" && url.UserPassword(username, password).String() != username+":"+password
}
