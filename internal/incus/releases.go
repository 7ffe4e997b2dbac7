package incus

import (
	"fmt"
	"net/url"
	"strings"
)

// RecommendedExtension is the newest API extension of Incus 7.0.2, which 7.5.1 has too. It stands for their fixes that have no extension.
const RecommendedExtension = "internal_debug_pprof"

// debianExtension is an API extension from November 2026, which Debian's 7.0.2-4 has got along with its security fixes.
const debianExtension = "network_allocations_project"

// IsDebianBuild reports whether the server is known to have Debian's package, and so its skopeo 1.18.
func (s *Server) IsDebianBuild() bool {
	return s.Environment.ServerVersion == "7.0.2" && s.HasExtension(debianExtension)
}

// TrustsImages reports whether the server is known to give the variables of an image to a helper that runs as root. The fix of
// GHSA-hw96-p258-g4jg has no extension, but is younger than debianExtension. A later release of 7.0 may have it without that, and so has
// Zabbly's 7.0.2. So the extension tells only about the 7.0.2 of a system whose own package has got both: Debian since release 13.
func (s *Server) TrustsImages() bool {
	var patch int
	_, _ = fmt.Sscanf(s.Environment.ServerVersion, "7.0.%d", &patch) // it stays 0
	hasOwnPackage := strings.HasPrefix(s.Environment.OSName, "Debian") && s.Environment.OSVersion != "12"
	return !s.HasExtension(debianExtension) && (patch < 2 || (patch == 2 && hasOwnPackage))
}

// WhyTrustsImages says what TrustsImages is based on.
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

// IsPastLTS reports whether the server has a monthly release after 7.0, from which there is no way back.
func (s *Server) IsPastLTS() bool {
	var major, minor int
	_, _ = fmt.Sscanf(s.Environment.ServerVersion, "%d.%d", &major, &minor) // they stay 0
	return major > 7 || (major == 7 && minor > 0)
}

// WhereToUpgrade returns a paragraph that says where the server's system gets Recommended.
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
