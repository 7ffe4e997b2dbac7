package haproxy

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// statsFrontend is the name of the frontend that stats_port adds.
const statsFrontend = "homelab-ops-stats"

// configuration returns the content of haproxy.cfg, taken from params.config or generated from params.frontends. It always
// ends with a newline, since haproxy warns otherwise.
func configuration(a renderer.App) string {
	p := a.Params
	text := strings.TrimRight(p.String("config"), "\n") + "\n"
	if p.Has("frontends") {
		text = generated(a)
	}
	if p.Has("stats_port") {
		text += fmt.Sprintf("\nfrontend %s\n    mode http\n%s    timeout client 30s\n    stats enable\n    stats uri /\n    stats refresh 10s\n", statsFrontend, binds(p, p.Int("stats_port")))
	}
	return text
}

func generated(a renderer.App) string {
	var b strings.Builder
	b.WriteString("# Written by homelabops from the App's frontends and upstreams.\n\ndefaults\n    timeout connect 5s\n    option redispatch\n    retries 3\n")
	for _, f := range a.Params.Objects("frontends") {
		upstream := a.Upstreams[f.String("upstream")]
		writeFrontend(&b, f, upstream, binds(a.Params, f.Int("port")))
		writeBackend(&b, f, upstream)
	}
	return b.String()
}

// binds returns the bind lines for a port. IPv4 and IPv6 get separate sockets, because a dual-stack socket would report IPv4
// addresses in IPv6 notation.
func binds(p renderer.Params, port int) string {
	lines := fmt.Sprintf("    bind *:%d\n", port)
	if p.Bool("ipv6") {
		lines += fmt.Sprintf("    bind :::%d v6only\n", port)
	}
	return lines
}

func writeFrontend(b *strings.Builder, f renderer.Params, upstream renderer.Upstream, binds string) {
	mode := f.String("mode")
	fmt.Fprintf(b, "\nfrontend %s\n    mode %s\n%s    timeout client %s\n", f.String("name"), mode, binds, milliseconds(idleTimeout(f)))
	if servesPrimary(f) {
		writeGuard(b, f, upstream)
	}
	if mode == "http" {
		b.WriteString("    option forwardfor\n")
	}
	fmt.Fprintf(b, "    default_backend %s\n", backend(f))
}

func writeBackend(b *strings.Builder, f renderer.Params, upstream renderer.Upstream) {
	mode := f.String("mode")
	fmt.Fprintf(b, "\nbackend %s\n    mode %s\n    balance %s\n    timeout server %s\n", backend(f), mode, f.String("balance"), milliseconds(idleTimeout(f)))
	check := f.Object("check")
	fmt.Fprintf(b, "    timeout check %s\n", milliseconds(check.Duration("timeout")))
	port := f.Int("upstream_port")
	if port == 0 {
		port = f.Int("port")
	}
	checkPort := check.Int("port")
	fall := check.Int("fall")
	switch check.String("type") {
	case "http":
		fmt.Fprintf(b, "    option httpchk\n    http-check send meth GET uri %s ver HTTP/1.1 hdr Host %s\n    http-check expect status 200-399\n", check.String("path"), upstream.App)
	case "galera": // match the status line served by galera/member.sh; a donor can still take queries
		b.WriteString("    option tcp-check\n    tcp-check expect rstring '^primary .* (Synced|Donor)'\n")
		if checkPort == 0 {
			checkPort = 4569
		}
	case "patroni":
		if servesPrimary(f) {
			writePrimaryCheck(b, f)
		} else {
			fmt.Fprintf(b, "    option httpchk OPTIONS /%s\n    http-check expect status 200\n", check.String("role"))
		}
		if checkPort == 0 {
			checkPort = 8008
		}
	}
	options := fmt.Sprintf("check inter %s rise %d", milliseconds(check.Duration("interval")), check.Int("rise"))
	if servesPrimary(f) {
		fall = 1
		// Close connections to an instance that is no longer the primary. Health checks alone can miss a switchover, because the
		// old primary may restart as a standby between two checks. So a single refused connection also marks an instance as down,
		// until its health check passes again.
		options += " on-marked-down shutdown-sessions observe layer4 error-limit 1 on-error mark-down"
	}
	options += fmt.Sprintf(" fall %d", fall)
	if checkPort != 0 && checkPort != port {
		options += fmt.Sprintf(" port %d", checkPort)
	}
	sticky := f.Bool("sticky")
	switch {
	case sticky && mode == "http":
		fmt.Fprintf(b, "    cookie HOMELABOPS_%s insert indirect nocache\n", f.String("name"))
	case sticky:
		b.WriteString("    stick-table type ipv6 size 100k expire 1h\n    stick on src\n")
	}
	weights := f.Texts("weights")
	for _, m := range upstream.Replicas {
		fmt.Fprintf(b, "    server %s %s %s", m.Instance, net.JoinHostPort(m.Address, strconv.Itoa(port)), options)
		if weight, ok := weights[m.Replica]; ok {
			fmt.Fprintf(b, " weight %s", weight)
		}
		if sticky && mode == "http" {
			fmt.Fprintf(b, " cookie %s", m.Replica)
		}
		b.WriteString("\n")
	}
}

// backend returns the name of a frontend's backend. The suffix is needed because haproxy 3.2 warns if both have the
// same name.
func backend(f renderer.Params) string { return f.String("name") + ".servers" }

func idleTimeout(f renderer.Params) time.Duration {
	switch {
	case f.Has("timeout"):
		return f.Duration("timeout")
	case f.String("mode") == "tcp":
		return time.Hour
	}
	return time.Minute
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + "ms" }
