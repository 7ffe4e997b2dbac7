package app

import (
	"regexp"
	"strings"
)

var (
	databaseWord  = regexp.MustCompile(`(?i)db|database|pg|postgres|sql|mongo|redis`)       // matches variable names
	hostWord      = regexp.MustCompile(`(?i)host|server|url|uri|dsn|addr`)                  // matches variable names
	localDatabase = regexp.MustCompile(`(?i)^(file|sqlite\d?):|^(localhost|127\.0\.0\.1)$`) // matches a file database, or this host
	hostInValue   = regexp.MustCompile(`^(?:[\w:+]+://)?(?:.*@)?([^:/?]*)`)                 // captures the host of a URL or of HOST:PORT
)

// DatabaseHosts returns the remote hosts that environment variables such as DB_HOST and DATABASE_URL refer to, in lower case. Callers use it to guess
// whether a workload keeps its data somewhere else. It is a heuristic that prefers false positives to missed hosts.
func DatabaseHosts(environment map[string]string) (hosts []string) {
	for name, value := range environment {
		namesDatabaseHost := databaseWord.MatchString(name) && hostWord.MatchString(name)
		if !namesDatabaseHost || localDatabase.MatchString(value) {
			continue
		}
		host := hostInValue.FindStringSubmatch(value)[1]
		isHostName := strings.Trim(host, "%.") != "" // not empty, and not just "%" or "."
		if isHostName && !localDatabase.MatchString(host) {
			hosts = append(hosts, strings.ToLower(host))
		}
	}
	return hosts
}
