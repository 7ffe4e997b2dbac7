package haproxy

import (
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/keepalived"
)

// This file lets a floating address move to the HAProxy replica that reaches the most backend servers. keepalived runs a script that counts the servers
// that are down, and lowers the replica's priority by a corresponding penalty. The script reads HAProxy's statistics, because these also cover a
// configuration that the user has written.

// vrrpStatsPort is the loopback port on which HAProxy serves these statistics. It is below the range of ephemeral ports.
const vrrpStatsPort = 29611

var vrrpStatsFrontend = fmt.Sprintf(`
frontend homelab-ops-vrrp
    mode http
    bind 127.0.0.1:%d
    no log
    timeout client 5s
    stats enable
    stats uri /
`, vrrpStatsPort)

// measureScript computes keepalived's penalty from the fraction of servers that are down. A server's status is in the 18th column of the CSV (HAProxy
// management guide, section 9.1). The script runs every few seconds, so it starts as few processes as possible.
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
`, vrrpStatsPort, keepalived.MaxPenalty, keepalived.PenaltyPath)

// configFile returns haproxy.cfg.
func configFile(a renderer.App) renderer.File {
	f := renderer.File{Path: configPath, Content: configuration(a)}
	if a.Floating != nil {
		f.Content += vrrpStatsFrontend
	}
	return f
}
