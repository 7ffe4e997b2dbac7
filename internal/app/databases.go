package app

import (
	"regexp"
	"strings"
)

var (
	ofDatabase = regexp.MustCompile(`(?i)db|database|pg|postgres|sql|mongo|redis`)
	ofHost     = regexp.MustCompile(`(?i)host|server|url|uri|dsn|addr`)
	isLocal    = regexp.MustCompile(`(?i)^(file|sqlite\d?):|^(localhost|127\.0\.0\.1)$`)
	hostInText = regexp.MustCompile(`^(?:[\w:+]+://)?(?:.*@)?([^:/?]*)`)
)

// DatabaseHosts returns, in lower case, the other machines that variables such as DB_HOST and DATABASE_URL name. It errs towards more.
func DatabaseHosts(environment map[string]string) (hosts []string) {
	for name, value := range environment {
		if !ofDatabase.MatchString(name) || !ofHost.MatchString(name) || isLocal.MatchString(value) {
			continue
		}
		if host := hostInText.FindStringSubmatch(value)[1]; strings.Trim(host, "%.") != "" && !isLocal.MatchString(host) {
			hosts = append(hosts, strings.ToLower(host))
		}
	}
	return hosts
}
