package galera

import "regexp"

// upstreamVersion matches the MariaDB version within a package version in MARIADB_VERSION, such as "10.11.14" in "1:10.11.14+maria~ubu2204".
var upstreamVersion = regexp.MustCompile(`\d+\.\d+\.\d+`)

// ImageVersion implements renderer.VersionReader. The official image sets MARIADB_VERSION.
func (Renderer) ImageVersion(env map[string]string) string {
	return upstreamVersion.FindString(env["MARIADB_VERSION"])
}
