package haproxy

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/keepalived"
)

// With a floating address, keepalived asks HAProxy which servers pass their health checks. It reads HAProxy's statistics, because those also
// cover a configuration that the user has written.

// statesPort is the port of these statistics. It is below the range of ephemeral ports, and only on the loopback address.
const statesPort = 29611

var statesFrontend = fmt.Sprintf(`
frontend homelab-ops-vrrp
    mode http
    bind 127.0.0.1:%d
    no log
    timeout client 5s
    stats enable
    stats uri /
`, statesPort)

// measureScript computes keepalived's penalty from the share of servers that are down. The status is the 18th column (HAProxy's management
// guide, 9.1). The script runs every few seconds, so it starts as few programs as it can.
var measureScript = fmt.Sprintf(`#!/bin/sh
url='http://127.0.0.1:%[1]d/;csv'
if command -v bash >/dev/null; then
	fetch() { exec bash -c 'exec 3<>/dev/tcp/127.0.0.1/%[1]d && printf "GET /;csv HTTP/1.0\r\n\r\n" >&3 && exec cat <&3'; }
else
	fetch() { exec wget -Y off -qO- "$url"; }
fi

fetch 2>/dev/null | {
	all=0 down=0
	while IFS=, read -r _ server _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ status _; do
		case $server:$status in
		FRONTEND:* | BACKEND:* | svname:* | *:) ;;
		*:DOWN*) all=$((all + 1)) down=$((down + 1)) ;;
		*) all=$((all + 1)) ;;
		esac
	done
	echo $((all ? %[2]d * down / all : 0)) >%[3]s
}
`, statesPort, keepalived.MaxPenalty, keepalived.PenaltyPath)

// configFile returns haproxy.cfg. The hashes leave out statesFrontend, which the instances of earlier releases lack and don't need.
func configFile(a renderer.App) renderer.File {
	f := renderer.File{Path: pathOf(a), Content: configuration(a)}
	if a.Floating != nil {
		f.HashedAs = renderer.Digest(f.Content)
		f.Content += statesFrontend
	}
	return f
}

// Audit implements renderer.Auditor.
func (Renderer) Audit(ctx context.Context, machine renderer.Machine, instance string) app.Warnings {
	return keepalived.Audit(ctx, machine, instance)
}
