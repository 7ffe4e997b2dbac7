package haproxy

import (
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// servesPrimary reports whether a frontend forwards connections only to Patroni's primary.
func servesPrimary(f renderer.Params) bool {
	check := f.Object("check")
	return check.String("type") == "patroni" && check.String("role") == "primary"
}

// writePrimaryCheck writes a health check that only the primary passes. It also checks the role in the response, because
// Patroni returns status 200 as soon as a standby holds the leader key, before PostgreSQL accepts writes. Up to Patroni 3,
// the role is called "master".
func writePrimaryCheck(b *strings.Builder, f renderer.Params) {
	b.WriteString("    option httpchk GET /primary\n    http-check expect status 200\n")
	b.WriteString("    http-check expect rstring '\"role\": *\"(primary|master)\"'\n")
	fmt.Fprintf(b, "    http-check set-var(%s) int(1)\n", found(f))
}

// writeGuard writes rules that delay new connections until the primary is known. After each start and reload, haproxy
// treats every server as healthy until its first health check, and would forward connections to standbys.
//
// The primary is known if a server has reported itself as the primary and no other server is up. A delayed connection
// waits for the full inspect-delay, because haproxy re-evaluates the rules only then. The rules don't count servers with
// nbsrv, because nbsrv is always 0 in the old worker after a reload.
func writeGuard(b *strings.Builder, f renderer.Params, upstream renderer.Upstream) {
	fmt.Fprintf(b, "    acl found var(%s) -m found\n", found(f))
	for _, m := range upstream.Replicas {
		fmt.Fprintf(b, "    acl %s srv_is_up(%s/%s)\n", m.Instance, backend(f), m.Instance)
	}
	fmt.Fprintf(b, "    tcp-request inspect-delay %s\n", milliseconds(inspectDelay(f)))
	for _, primary := range upstream.Replicas {
		b.WriteString("    tcp-request content accept if found")
		for _, m := range upstream.Replicas {
			if m != primary {
				b.WriteString(" !" + m.Instance)
				continue
			}
			b.WriteString(" " + m.Instance)
		}
		b.WriteString("\n")
	}
	b.WriteString("    tcp-request content reject if WAIT_END\n")
}

// found returns the name of a process variable that is set once a server has reported itself as the primary.
func found(f renderer.Params) string { return fmt.Sprintf("proc.primary_%d", f.Int("port")) }

// inspectDelay returns how long a new connection waits for the primary to be known.
func inspectDelay(f renderer.Params) time.Duration { return 2 * f.Object("check").Duration("interval") }

// longestWait returns the maximum time from a start or reload until a waiting connection is forwarded.
func longestWait(p renderer.Params) time.Duration {
	var longest time.Duration
	for _, f := range p.Objects("frontends") {
		if servesPrimary(f) {
			longest = max(longest, 2*inspectDelay(f))
		}
	}
	return longest
}
