//go:build lab

package acceptance_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// nasProject has a writer for each kind of share. Each notes its start, and then adds a numbered row every second.
const nasProject = `x-writer: &writer
  image: example/service:1
  restart: always
  user: "1000:1000"
  entrypoint: [sh, -c, 'trap "exit 0" TERM; echo start >>/nas/starts; while :; do echo $$((n += 1)) >>/nas/rows; sleep 1; done']
  healthcheck: {test: [CMD, test, -w, /nas/starts], interval: 10s}
services:
  nfs: {<<: *writer, volumes: [nfs:/nas, "./note:/nas/note:ro"]}
  smb: {<<: *writer, volumes: [smb:/nas, "nfs:/other:ro"]}
volumes:
  nfs: {driver_opts: {type: nfs, device: ":/srv/nas/nfs", o: "addr=localhost,nfsvers=4"}}
  smb: {driver_opts: {type: cifs, device: //127.0.0.1/media, o: "username=home,password=${PASSWORD},uid=1000,gid=1000"}}
`

// The emulated server is its own NAS, with the kernel's NFS server and with Samba. They don't start at boot.
const (
	nasPassword = "a 'long' $(word)"
	setUpNAS    = `id home >/dev/null 2>&1 || useradd -u 1000 -o home
rm -rf /srv/nas; install -d -o 1000 -g 1000 /srv/nas/nfs /srv/nas/smb; touch /srv/nas/nfs/note
echo '/srv/nas/nfs localhost(rw,no_root_squash,no_subtree_check,fsid=7)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf
printf '[media]\npath = /srv/nas/smb\nread only = no\n' >/etc/samba/smb.conf
smbpasswd -s -a home <<'END'
` + nasPassword + "\n" + nasPassword + `
END
for ids in /etc/subuid /etc/subgid; do ! grep -q ^root: $ids || grep -q ^root:1000:1 $ids || { echo root:1000:1 >>$ids; systemctl restart incus; }; done
`
	startNAS = "systemctl start nfs-server smbd"
	stopNAS  = "systemctl stop nfs-server smbd"
)

func TestOnHostServicesWaitForTheirNAS(t *testing.T) {
	h := lab.AttachHost(t)
	h.Shell(t, setUpNAS+startNAS)
	t.Cleanup(func() { h.Shell(t, startNAS) })
	s := newStageOn(t, h.Lab)
	run := s.cli()
	run.file("media/compose.yaml", nasProject)
	run.file("media/note", "mine")
	config := func(password string, version int) string {
		return s.patientProvider() + stack("media", fmt.Sprintf("secrets_wo = { PASSWORD = %q }", password), fmt.Sprint("secrets_wo_version = ", version),
			`overrides = { nfs = { config = { "raw.idmap" = "both 1000 1000" } } }`)
	}
	count := func(file string) string {
		return strings.Join(strings.Fields(h.Shell(t, "cd /srv/nas; cat nfs/"+file+" | wc -l; cat smb/"+file+" | wc -l")), " ")
	}
	bothWrite := func() error {
		before := strings.Fields(count("rows"))
		time.Sleep(3 * time.Second)
		if after := strings.Fields(count("rows")); after[0] == before[0] || after[1] == before[1] {
			return errors.New("the rows stay at " + count("rows"))
		}
		return nil
	}

	says(t, run.applies(config(nasPassword, 1)), "Owners are not mapped")
	s.prints("media-nfs", "stat -c %u:%g /nas/starts; cat /nas/note", "1000:1000\nmine")
	s.prints("media-smb", "stat -c %u:%g /nas/starts; touch /other/new 2>&1 | grep -c Read-only; grep -c long /proc/1/environ; true", "1000:1000\n1\n0")

	began := time.Now()
	out := run.fails(config("wrong-password", 2))
	t.Logf("a wrong password is rolled back after %.0f s", time.Since(began).Seconds())
	if says(t, out, "Error: Rolled back", "could not mount the share //127.0.0.1/media", "share //127.0.0.1/media: "); strings.Contains(out, "wrong-password") {
		t.Errorf("the output has the password:\n%s", out)
	}

	starts := count("starts")
	h.Shell(t, stopNAS+"; sleep 20; "+startNAS)
	if soon(t, "after an outage", bothWrite); count("starts") != starts {
		t.Errorf("the services have started %s times, and %s times before the outage", count("starts"), starts)
	}

	h.ShutDown(t)
	h.Boot(t)
	starts, absence := count("starts"), time.Minute
	if sample.All() {
		absence = 10 * time.Minute
	}
	time.Sleep(absence)
	for _, name := range []string{"media-nfs", "media-smb"} {
		s.prints(name, "ls -A /nas | wc -l; cut -c-5 /dev/.launcher/waiting", "0\nshare")
	}
	onDisk := h.Shell(t, "find /var/lib/incus/storage-pools/*/containers/"+s.project+"_media-*/rootfs/nas -mindepth 1 | wc -l")
	h.Shell(t, startNAS)
	began = time.Now()
	soon(t, "after a boot without the NAS", bothWrite)
	t.Logf("the NAS came after %s: %s files are on the server's disk, and both services write %.0f s later",
		absence, strings.TrimSpace(onDisk), time.Since(began).Seconds())
	if strings.TrimSpace(onDisk) != "0" || count("starts") == starts {
		t.Errorf("the services have started %s times, and %s times before", count("starts"), starts)
	}
	run.destroy()
}
