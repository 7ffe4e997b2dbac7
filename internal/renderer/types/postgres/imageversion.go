package postgres

import (
	"regexp"
	"strings"
)

// upstreamVersion matches the PostgreSQL version at the start of PG_VERSION, without the package revision. PG_VERSION looks like "17.6-1.pgdg13+1" or
// "18~rc1-1.pgdg13+1" on Debian, and like "17.6" on Alpine.
var upstreamVersion = regexp.MustCompile(`^(\d+)(?:\.\d+)*(?:~?(?:beta|rc)\d+)?`)

// ImageVersion implements renderer.VersionReader. The official image sets PG_MAJOR and PG_VERSION, and images with extensions inherit them. If the two
// variables disagree, PG_MAJOR wins.
func (Renderer) ImageVersion(env map[string]string) string {
	major, _, _ := strings.Cut(env["PG_MAJOR"], ".")
	if m := upstreamVersion.FindStringSubmatch(env["PG_VERSION"]); m != nil && (major == "" || major == m[1]) {
		return strings.ReplaceAll(m[0], "~", "")
	}
	return env["PG_MAJOR"]
}
