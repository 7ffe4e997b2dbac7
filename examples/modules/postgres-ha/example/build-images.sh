#!/bin/sh
# Builds two images from Debian's packages: PostgreSQL with Patroni, and HAProxy with keepalived. Run it where the command incus reaches
# your cluster. It prints their names, and each run gives new ones.
set -eu
base=${BASE:-images:debian/13}
stamp=$(date +%y%m%d%H%M)
builder=image-builder-$stamp-$$ # no instance of yours has this name, so the trap can delete it
trap 'incus delete --force "$builder" 2>/dev/null || true' EXIT

# build NAME PACKAGE runs the commands on its input in a new instance, and publishes that with the version of the package.
build() {
	incus launch "$base" "$builder" </dev/null >&2
	if ! incus exec "$builder" -- timeout 90 sh -c 'until ip -4 route | grep -q default; do sleep 1; done' </dev/null; then
		echo "The instance got no address. Check that the profile default has a network, and that the firewall lets it in." >&2
		exit 1
	fi
	incus exec "$builder" --env DEBIAN_FRONTEND=noninteractive -- sh -euc "$(cat)" </dev/null >&2

	version=$(incus exec "$builder" -- dpkg-query --show --showformat '${source:Upstream-Version}' "$2" </dev/null)
	alias=$1-$stamp/$version

	incus exec "$builder" -- sh -c 'apt-get clean; truncate -s 0 /etc/machine-id' </dev/null
	incus stop "$builder"
	incus publish "$builder" --alias "$alias" >&2
	incus delete "$builder"
}

build patroni postgresql-17 <<'COMMANDS'
apt-get update
apt-get install --yes --no-install-recommends postgresql-17 patroni python3-etcd

# Debian's own server would take the port, and Patroni would read Debian's examples.
pg_dropcluster --stop 17 main
systemctl disable postgresql
rm -f /etc/patroni/*
ln -s 17/bin /usr/lib/postgresql/bin

cat >/etc/systemd/system/patroni.service <<'UNIT'
[Unit]
After=network.target
StartLimitIntervalSec=0

[Service]
User=postgres
ExecStartPre=sh -c 'until [ -s /etc/patroni/patroni.yml ]; do sleep 0.2; done'
ExecStartPre=+install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
ExecStart=patroni /etc/patroni
TimeoutStartSec=infinity
KillMode=process
Restart=always

[Install]
WantedBy=multi-user.target
UNIT
systemctl reenable patroni
COMMANDS
postgres=$alias

build haproxy-keepalived haproxy <<'COMMANDS'
apt-get update
apt-get install --yes --no-install-recommends haproxy keepalived

# The second interface is on the LAN. The default route and the name servers stay with the first.
cat >/etc/systemd/network/eth1.network <<'NETWORK'
[Match]
Name=eth1

[Network]
DHCP=ipv4
IPv6AcceptRA=no

[DHCPv4]
ClientIdentifier=mac
UseRoutes=no
UseDNS=no
NETWORK
COMMANDS

printf 'postgres   = "%s"\nkeepalived = "%s"\n' "$postgres" "$alias"
