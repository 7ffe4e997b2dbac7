//go:build linux

package image

// etcd returns the recipe for Debian's etcd. It runs as the user etcd, with its data in /var/lib/etcd, and starts when
// its configuration exists.
func etcd(suite string) Recipe {
	return Recipe{
		Name: "etcd", Suite: suite, Packages: []string{"etcd-server", "etcd-client"}, Description: "etcd of Debian " + suite,
		Users:       []User{{Name: "etcd", ID: 102, Home: "/var/lib/etcd"}},
		Directories: []Directory{{Path: "/var/lib/etcd", User: 102, Mode: 0o700}, {Path: "/etc/etcd", Mode: 0o755}},
		Service:     etcdService,
		StopSignal:  "TERM",
	}
}

// etcdService waits for a configuration, because etcd would otherwise create a new cluster. It changes the owner of the
// data directory, because a new volume belongs to root.
const etcdService = `#!/bin/sh
until [ -s /etc/etcd/etcd.yaml ]; do usleep 100000; done
chown etcd:etcd /var/lib/etcd
chmod 700 /var/lib/etcd
exec su -s /bin/sh etcd -c 'exec etcd --config-file /etc/etcd/etcd.yaml' >>/var/log/etcd.log 2>&1
`
