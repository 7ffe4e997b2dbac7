//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// usbDisk is a file system that a test mounts and unmounts.
type usbDisk struct {
	t           *testing.T
	file, place string
}

func newDisk(t *testing.T, place string, megabytes int) usbDisk {
	t.Helper()
	d := usbDisk{t, mustShell(t, "mktemp -p "+serverFolder(t)), place}
	mustShell(t, fmt.Sprintf("truncate -s %dM %s; mkfs.btrfs -q --mixed %[2]s", megabytes, d.file))
	return d
}

func (d usbDisk) plug() { mustShell(d.t, "mount -o loop "+d.file+" "+d.place) }

// unplug also checks that nothing keeps the disk busy.
func (d usbDisk) unplug() {
	d.t.Helper()
	mustShell(d.t, "umount "+d.place+"; for _ in $(seq 50); do losetup -j "+d.file+" | grep -q . || exit 0; sleep 0.2; done; exit 1")
}

func TestOfficialBackupToADiskThatComesAndGoes(t *testing.T) {
	s := newStage(t)
	place := serverFolder(t)
	first, second := newDisk(t, place, 200), newDisk(t, place, 60)
	w := watch(s, place+"/homelab")
	create := "mkdir -p " + place + "/homelab"
	says(t, w.run.fails(w.config), "Change refused", "the server has no folder", create)
	first.plug()
	mustShell(t, create)
	w.run.apply(w.config)
	s.inside("shop-web", "echo row >/cache/rows")
	w.succeeds()

	// The server starts without the disk.
	first.unplug()
	s.incus("restart", theAgent)
	w.fails("Mount its disk")
	first.plug()
	w.succeeds()
	s.hasBackups("shop", "complete", "complete")

	// The second disk is new, and too small for two backups.
	first.unplug()
	second.plug()
	mustShell(t, "mkdir "+place+"/homelab")
	w.fails("backup restic init")
	s.inside(theAgent, "backup restic init")
	unwrap := s.wrapRestic("backup", `set -- "$@" --time `+longAgo)
	s.inside("shop-web", "head -c 25000000 /dev/urandom >/cache/film")
	w.succeeds()
	unwrap()
	s.inside("shop-web", "rm /cache/film")
	w.backUp("-accept-loss")
	w.pinged("GET /ping")
	s.inside("shop-web", "head -c 30000000 /dev/urandom >/cache/film")
	w.fails("the repository is full")
	w.config = strings.Replace(w.config, "last = 2", "last = 1", 1)
	w.run.apply(w.config)
	w.succeeds()
	s.hasBackups("shop", "complete", "complete")

	// The disk is offline at the time of the schedule, and while the agent is replaced.
	second.unplug()
	due := time.Now().UTC().Add(80 * time.Second)
	w.run.apply(strings.Replace(w.config, "@every 9000h", fmt.Sprintf("%d %d * * *", due.Minute(), due.Hour()), 1))
	w.pinged("POST /ping/fail", "Mount its disk")
	first.plug()
	w.pinged("GET /ping")
	s.inside(theAgent, "backup idle")
	s.hasBackups("shop", "complete", "complete", "complete")
	first.unplug()
}

const sshServer = `resource "homelabops_instance" "nas" {
  name    = "nas"
  image   = "example/restic-ssh:1"
  command = ["sh", "-c", <<-END
    set -e; mkdir -p /run/sshd /root/.ssh
    grep -q ^sshd: /etc/passwd || echo sshd:x:99:65534::/run/sshd:/bin/false >>/etc/passwd
    ssh-keygen -q -t ed25519 -N '' -f /host; ssh-keygen -q -t ed25519 -N '' -f /key; cp /key.pub /root/.ssh/authorized_keys
    /usr/sbin/sshd -D -e -f /dev/null -h /host -o 'Subsystem sftp internal-sftp'
  END
  ]
  init    = true
  health  = { tcp = { port = 22 } }
  rollout = { min_healthy_time = "0s", settle_time = "0s" }
}
`

func TestOfficialBackupOverSFTP(t *testing.T) {
	s := newStage(t)
	s.cli().apply(s.provider() + sshServer)
	address := s.addressOf("nas")
	w := watch(s, "sftp:root@"+address+":/homelab")
	secrets := func(knownHosts string) string { // the key has lost its last line break
		files := fmt.Sprintf(`{ "/root/.ssh/id_ed25519" = %q, "/root/.ssh/known_hosts" = %q, RESTIC_PASSWORD`, s.shows("nas", "cat /key"), knownHosts)
		more := "image = \"example/restic-ssh:1\"\nupload_limit = \"1MiB\"\nkeep ="
		return strings.NewReplacer("{ RESTIC_PASSWORD", files, "keep =", more).Replace(w.config)
	}
	says(t, w.run.fails(secrets("#")), "ssh does not know the key")
	w.config = secrets(address + " " + s.shows("nas", "cat /host.pub"))
	w.run.apply(w.config)
	s.inside("shop-web", "head -c 8000000 /dev/urandom >/cache/film")
	began := time.Now()
	w.succeeds()
	t.Logf("8 MB at 1 MiB/s, and a plan: %s", time.Since(began).Round(time.Second))
	sum := s.shows("shop-web", "sha256sum </cache/film")
	w.run.apply(w.config + stackLike("copy", "shop", backedUp(latest, `from = "shop"`)))
	s.prints("copy-web", "sha256sum </cache/film", sum)
	w.run.apply(w.config)

	// The server stands still.
	s.incus("pause", "nas")
	err := s.tryBackup("-wait", "1s")
	s.incus("resume", "nas")
	says(t, fmt.Sprint(err), "it has made no progress")
	w.reports("it has made no progress")

	// A change does not wait for an upload of ten minutes, and the next agent has none of its leftovers.
	s.inside("shop-web", "head -c 60000000 /dev/urandom >/cache/film")
	s.wrapRestic("backup", `touch /held; set -- backup "$2"; exec /usr/bin/restic "$@" --limit-upload 100`)
	s.inside(theAgent, "setsid backup now </dev/null >/dev/null 2>&1 & sleep 0.2")
	s.awaitHeld()
	began = time.Now()
	w.run.apply(strings.Replace(w.config, "1MiB", "100MiB", 1))
	t.Logf("the apply during an upload: %s", time.Since(began).Round(time.Second))
	w.pinged("POST /ping/fail")
	s.inside(theAgent, "backup idle")
	s.isTidy()
	says(t, w.plan(), "Warning: Backup failed")
	s.hasBackups("shop", "complete")
}
