//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// runShell runs commands on the server of tools/incus7.
func runShell(script string) (string, error) {
	out, err := exec.Command("bash", "-ec", script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func mustShell(t *testing.T, script string) string {
	t.Helper()
	out, err := runShell(script)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// serverFolder returns a folder on a disk of the server.
func serverFolder(t *testing.T) string {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("this test changes its server: run it in tools/incus7")
	}
	folder := mustShell(t, "mktemp -d /var/tmp/server-XXXXXX")
	t.Cleanup(func() { mustShell(t, "umount -l "+folder+" || true; rm -r "+folder) })
	return folder
}

// linesToCopy returns the two settings that the refusal of a share offers.
func linesToCopy(t *testing.T, output string) []string {
	t.Helper()
	outputHas(t, output, "Nothing was changed")
	lines := regexp.MustCompile(`overrides = \{.*config.*\}`).FindAllString(output, -1)
	if len(lines) != 2 {
		t.Fatalf("there are no lines to copy in:\n%s", output)
	}
	return lines
}

// Like NFS, SMB and mergerfs, ramfs has no ID-mapped mounts.
func TestOfficialShareWorksWithTheLinesOfItsRefusal(t *testing.T) {
	s, share := newStage(t), serverFolder(t)
	mustShell(t, fmt.Sprintf("mount -t ramfs none %s; chown 1000:1000 %[1]s; echo root:1000:1 | tee -a /etc/subuid /etc/subgid", share))
	run := s.cli()
	config := func(tag int, mount string, more ...string) string {
		run.file("shop/compose.yaml", fmt.Sprintf(`volumes: {data: }
services: {web: {image: "example/service:%d", user: "1000:1000", environment: {STANDIN_DATA: /data, STANDIN_FAILS: 1}, volumes: [data:/data, %s]}}
`, tag, mount))
		return s.provider() + stack("shop", more...)
	}
	intact := func() { t.Helper(); s.prints("shop-web", "cat /data/rows; stat -c %u:%g /data/rows", "row\n1000:7") }
	run.apply(config(1, ""))
	s.inside("shop-web", "echo row >/data/rows; chown 1000:7 /data/rows; touch /dev/shm/running")
	lines := linesToCopy(t, run.fails(config(1, share+":/share")))
	s.prints("shop-web", "ls /dev/shm", "running")

	run.rollsBack(config(3, share+":/share", lines[0]), failedMigration)
	intact()
	for n, line := range lines {
		run.apply(config(1, share+":/share", line))
		s.inside("shop-web", fmt.Sprint("/.launcher exec touch /share/", n))
		if intact(); mustShell(t, fmt.Sprintf("stat -c %%u:%%g %s/%d", share, n)) != "1000:1000" {
			t.Errorf("with %s, the file has another owner", line)
		}
	}
	run.settled()
	s.incus("profile", "set", "default", "security.idmap.isolated=true")
	run.apply(config(2, ""))
	intact()
	run.destroy()
}

func TestOfficialLaterMountReachesAServiceWithRslave(t *testing.T) {
	s, media := newStage(t), serverFolder(t)
	mustShell(t, fmt.Sprintf("mount --bind --make-shared %s %[1]s; cd %[1]s; mkdir early late; mount -t tmpfs none early; echo early >early/a", media))
	run := s.cli()
	config := func(limit int) string {
		run.file("shop/compose.yaml", fmt.Sprintf(`services:
  web: {image: "example/service:1", pids_limit: %d, volumes: ["%s:/media:ro,rslave", "%[2]s:/rw:rslave", "%[2]s:/still:ro"]}`, limit, media))
		return s.provider() + stack("shop")
	}
	run.apply(config(100))
	run.settled()
	run.apply(config(200)) // in place
	mustShell(t, "cd "+media+"; mount -t tmpfs none late; echo late >late/a")
	s.prints("shop-web", "cat /media/early/a /media/late/a /rw/late/a; ls /still/late; stat -c %u /media", "early\nlate\nlate\n0")
	run.destroy()
}

func TestOnHostDatasetsAndAFUSEMount(t *testing.T) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab)
	built, err := image.Builder{Log: os.Stderr}.Build(t.Context(), image.Bindfs())
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"usr/bin/bindfs", "usr/lib/x86_64-linux-gnu/libfuse.so.2.9.9"} {
		for part := range strings.FieldsSeq(mustShell(t, "unsquashfs -cat "+built.Rootfs+" "+file+" | gzip | base64 -w 100000")) {
			h.Shell(t, "echo "+part+" >>/tmp/parts")
		}
		h.Shell(t, "base64 -d /tmp/parts | zcat | install /dev/stdin /"+file+" && rm /tmp/parts")
	}
	media := h.Shell(t, "zpool list -Ho name | head -1") + "/media"
	t.Cleanup(func() { h.Shell(t, "umount /srv/share; rm -r /srv/nas; zfs destroy -r "+media) })
	h.Shell(t, "set -e; zfs create -o mountpoint=/srv/media "+media+"; zfs create "+media+"/films; echo film >/srv/media/films/a; "+
		"mkdir -p /srv/nas /srv/share; chown -R 1000:1000 /srv/media /srv/nas; chmod -R o= /srv/media /srv/nas; ldconfig; bindfs /srv/nas /srv/share")
	run := s.cli()
	run.file("shop/compose.yaml", `services:
  copy: {image: "example/service:1", user: "1000:1000", volumes: ["/srv/share:/share"]}
  web: {image: "example/service:1", user: "1000:1000", volumes: ["/srv/media:/rw", "/srv/media:/ro:ro"]}
`)
	run.apply(s.provider() + stack("shop", linesToCopy(t, run.fails(s.provider()+stack("shop")))[0]))
	s.prints("shop-web", `/.launcher exec sh -c 'touch /rw/films/new; cat /ro/films/a; stat -c %u:%g /rw/films/a /ro/films/new; touch /ro/films/b 2>&1; true'`,
		"film\n1000:1000\n1000:1000\ntouch: /ro/films/b: Read-only file system")
	s.inside("shop-copy", "/.launcher exec touch /share/new")
	if got := h.Shell(t, "stat -c %u /srv/nas/new /srv/media/films/new | xargs"); got != "1000 1000" {
		t.Errorf("the server sees the owners %s", got)
	}
	run.settled()
	run.destroy()
}

func TestOnHostStackWithPostgresOnLVM(t *testing.T) {
	s := newStageOn(t, lab.AttachHost(t).Lab)
	run := s.cli()
	run.file("shop/compose.yaml", `volumes: {db: }
services:
  db:
    image: postgres:17.6
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1]}
    volumes: [db:/var/lib/postgresql/data]
`)
	config := func(size string) string {
		return s.provider() + stack("shop", fmt.Sprintf("volumes = { db = { pool = %q, size = %q } }", lab.HostLVM, size))
	}
	const disk = `df -Tm /var/lib/postgresql/data | (read _; read _ kind size _; echo $kind $(((size + 512) / 1024)))`
	run.apply(config("1GiB"))
	s.inside("shop-db", "psql -U postgres -c 'create table notes as select 7' && touch /dev/shm/running")
	s.prints("shop-db", disk, "ext4 1")
	run.apply(config("2GiB"))
	s.prints("shop-db", disk+"; psql -U postgres -Atc 'table notes'; ls /dev/shm/running", "ext4 2\n7\n/dev/shm/running")
	run.destroy()
}
