package registry

import (
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
)

// A registry names its token service, the realm, in each challenge. go-containerregistry 0.22 rejects a realm with a private address or without TLS,
// although that is how GitLab, Harbor and Gitea are often set up on a LAN. So the library gets an alias for such a realm.

const realmAlias = "realm.invalid"

var realmParameter = regexp.MustCompile(`(?i)\brealm="([^"]+)"`)

// lanRealm remembers the realm for which realmAlias stands.
type lanRealm struct{ actual atomic.Pointer[url.URL] }

// hide replaces the realm in a response of the registry at server, if the library would wrongly reject it.
func (l *lanRealm) hide(header http.Header, server *url.URL) {
	challenges := header.Values("Www-Authenticate")
	for n, challenge := range challenges {
		match := realmParameter.FindStringSubmatch(challenge)
		if match == nil {
			continue
		}
		if realm, err := url.Parse(match[1]); err == nil && needsAlias(realm, server) {
			l.actual.Store(realm)
			alias := *realm
			alias.Scheme, alias.Host = "https", realmAlias
			challenges[n] = strings.Replace(challenge, match[1], alias.String(), 1)
		}
	}
}

// needsAlias reports whether a realm is on the registry's own host or on the LAN. Link-local and other loopback addresses stay forbidden, because a
// registry could use them to reach the services of the user's machine or cloud.
func needsAlias(realm, server *url.URL) bool {
	address, _ := netip.ParseAddr(realm.Hostname())
	return realm.Host != "" && (realm.Hostname() == server.Hostname() || address.IsPrivate())
}

// reveal points a request for the alias to the actual realm.
func (l *lanRealm) reveal(request *http.Request) {
	if actual := l.actual.Load(); actual != nil && request.URL.Host == realmAlias {
		request.URL.Scheme, request.URL.Host = actual.Scheme, actual.Host
		request.Host = actual.Host
	}
}
