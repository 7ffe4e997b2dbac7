package galera

import "regexp"

// upstreamVersion matches MariaDB's own part of MARIADB_VERSION, such as "1:10.11.14+maria~ubu2204".
var upstreamVersion = regexp.MustCompile(`\d+\.\d+\.\d+`)

// ImageVersion implements renderer.VersionReader. The official image sets MARIADB_VERSION.
func (Renderer) ImageVersion(env map[string]string) string {
	return upstreamVersion.FindString(env["MARIADB_VERSION"])
}
