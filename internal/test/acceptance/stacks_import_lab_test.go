//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

const photosProject = `volumes: {db: }
services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 2m}
    volumes: [db:/var/lib/postgresql/data]
  web:
    image: example/service:${TAG:-1}
    restart: always
    environment: {STANDIN_DATA: /library, STANDIN_FAILS: 1}
    volumes: [./library:/library]
`

// TestOfficialMoveFromDockerAndBack follows the guide, with its commands and its configuration.
func TestOfficialMoveFromDockerAndBack(t *testing.T) {
	s := newStage(t)
	guide, err := os.ReadFile("../../../templates/guides/move-from-docker.md")
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	blocks = slices.DeleteFunc(blocks, func(block []string) bool { return strings.Contains(block[1], "adopt") })
	if err != nil || len(blocks) != 6 {
		t.Fatalf("the guide has %d blocks (%v)", len(blocks), err)
	}
	engine := docker.Start(t, "library/postgres:17.6", "example/service")
	folder := filepath.Join(serverFolder(t), "photos")
	run := s.cli()
	there := func(script string) string {
		t.Helper()
		out, err := engine.Run(t.Context(), "sh", "-ec", "cd "+folder+"\n"+script)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	run.file("photos/compose.yaml", photosProject)
	mustShell(t, "cp -r "+run.w.Dir+"/photos "+folder)
	there(`docker compose up --wait --pull never
docker exec photos-db-1 psql -U postgres -c 'create table rows as select generate_series(1, 10000) as n'
docker exec -w /library photos-web-1 sh -c 'mkdir -m 2750 a empty; for n in $(seq 1200); do echo $n >a/$n; done; echo row >rows
  ln a/1 hard; ln -s a/2 soft; chown -hR 1000:44 a soft; chmod 600 a/3'`)
	const (
		files = `cd /library; { find . -exec stat -c "%N %u:%g %a %Y" {} +; stat -c %h hard; find . -type f -exec md5sum {} +; } | sort | md5sum`
		rows  = `psql -U postgres -Atc "select count(*), sum(n) from rows"; stat -c "%u:%g %a" $PGDATA $PGDATA/PG_VERSION`
	)
	inDocker := func() string {
		return there("docker exec photos-web-1 sh -c '" + files + "'; docker exec photos-db-1 sh -c '" + rows + "'")
	}
	here := func() string { return s.shows("photos-web", files) + "\n" + s.shows("photos-db", rows) }
	same := func(when, got, want string) {
		t.Helper()
		if t.Logf("%s: %q", when, got); got != want {
			t.Fatalf("%s: want %q", when, want)
		}
	}
	want := inDocker()
	changeServer(t, "ln -s "+there("docker info -f {{.DockerRootDir}}")+" /var/lib/docker", "rm /var/lib/docker")
	local := strings.NewReplacer("/var/lib/docker", there("docker info -f {{.DockerRootDir}}"), "/srv/photos", folder,
		"  volumes = {", quickStack+"\n  volumes = {", " default ", " "+s.Pool()+" ", "images:debian/13", s.Image(t, "web/1.0.0"),
		"incus ", "incus --project "+s.project+" ")
	block := func(n int) string { return local.Replace(blocks[n][1]) }
	says(t, there(block(0)), local.Replace("/var/lib/docker/volumes/photos_db/_data"))
	says(t, run.fails(s.provider()+block(1)), "it is in use")
	there(strings.SplitN(block(2), "\n", 2)[0])
	mustShell(t, "cd "+run.w.Dir+"; "+block(3))
	run.apply(s.provider() + strings.Replace(block(1), folder+"/library", "library.tar", 1))
	same("after the move", here(), want)
	run.settled()

	run.file("photos/.env", "TAG=3")
	run.rollsBack(s.provider()+block(1), failedMigration)
	same("after a failed update", here(), want)

	s.inside("photos-db", "psql -U postgres -c 'insert into rows values (5)'")
	s.inside("photos-web", "echo new >/library/a/new; chown 7:8 /library/a/new")
	want = here()
	run.destroy()
	mustShell(t, "cd "+folder+"; export INCUS_DIR="+s.Server().Dir+"\n"+block(4))
	unpack, start, _ := strings.Cut(block(5), "docker compose")
	mustShell(t, "cd "+folder+"; "+unpack+"true") // the tar of Docker's server is busybox, which drops the times of folders and links
	there("docker compose" + start + "docker compose up --wait")
	same("back in Docker", inDocker(), want)
}

func TestOfficialImportIsCompleteOrAbsent(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	pool, small := l.ExtraPool(t, "btrfs"), l.ExtraPool(t, "dir")
	disk := filepath.Join(l.Server().Dir, "storage-pools", small, "custom")
	changeServer(t, "mount -t tmpfs -o size=8m none "+disk, "umount -l "+disk)
	s, source := newStageOn(t, l), serverFolder(t)
	run := s.cli()
	run.file("shop/compose.yaml", `{services: {web: {image: "example/service:${TAG:-1}", environment: {STANDIN_FAILS: 1}, volumes: [a1:/a, b1:/b]}},
  volumes: {a1: , b1: }}`)
	sum := mustShell(t, fmt.Sprintf(`cd %s; head -c 30M /dev/urandom >file; chown 7:8 file; tar --xattrs -cf %s/good.tar .; md5sum <file
cd %[2]s; head -c 1M good.tar >cut.tar`, source, run.w.Dir))
	config := func(second string, more ...string) string {
		more = append(more, fmt.Sprintf("volumes = { a1 = { import_from = %q }, b1 = { pool = %q, %s } }", source, pool, second))
		return s.provider() + stack("shop", more...)
	}
	volumes := func() string {
		list := func(pool string) string {
			return s.incus("storage", "volume", "list", pool, "type=custom", "--format", "csv", "--columns", "n")
		}
		return strings.Join(strings.Fields(list(s.Pool())+"\n"+list(pool)+"\n"+list(small)), " ")
	}
	for text, bad := range map[string]string{
		"does not exist on the server": config(`import_from = "/var/tmp/no/such/folder"`),
		"the tar file is cut off":      config(`import_from = "cut.tar"`),
		"no space left":                strings.Replace(config(`import_from = "good.tar"`), pool, small, 1),
		"it is empty":                  config(fmt.Sprintf("import_from = %q", serverFolder(t))),
		"the migration failed":         config(`import_from = "good.tar"`, "variables = { TAG = 3 }"),
	} {
		if says(t, run.fails(bad), text); volumes() != "" || s.has() != nil {
			t.Fatalf("%s: the volumes %q are left (%v)", text, volumes(), s.has())
		}
	}
	good := config(`import_from = "good.tar", size = "50MiB"`)
	run.write(good)
	if run.killAt("import good.tar into volume shop-b1"); strings.Contains(volumes(), "shop-") {
		t.Fatalf("after the kill, there are the volumes %s", volumes())
	}
	s.expireLocks()
	run.killAt("shop-web: create from") // after both copies
	s.expireLocks()
	mustShell(t, "rm "+source+"/file") // the copy is the only one now
	if says(t, run.applies(good), "Nothing is imported"); volumes() != "shop-a1 shop-web-cache shop-web.log shop-b1" || s.has("shop-web") != nil {
		t.Errorf("there are the volumes %q (%v)", volumes(), s.has("shop-web"))
	}
	s.prints("shop-web", "touch /dev/shm/running; cmp /a/file /b/file && md5sum </b/file; stat -c %u:%g /a/file /b/file", sum+"\n7:8\n7:8")

	mustShell(t, "rm "+run.w.Dir+"/good.tar")
	run.apply(config(`import_from = "good.tar", size = "200MiB"`))
	s.prints("shop-web", "cat /a/file /a/file >/b/more && sync /b/more && ls /dev/shm", "running")
	run.settled()
	run.destroy()
}

// diaryProject has a service that keeps a file open, and writes to it until its stop. Release 3 fails.
const diaryProject = `volumes: {config: }
services:
  web:
    image: example/service:${TAG}
    restart: always
    volumes: ["${DATA}:/config"]
    entrypoint:
      - sh
      - -c
      - |
        exec 3>>/config/rows; trap 'echo stop >&3; exit 0' TERM; echo $$RELEASE >&3
        [ $$RELEASE != 3 ] || { echo the migration failed after $$(cat /config/rows); exit 1; }
        while :; do sleep 3600 & wait; done
`

// TestOfficialImportIntoARunningStack imports a folder that the stack's own service uses.
func TestOfficialImportIntoARunningStack(t *testing.T) {
	t.Parallel()
	for name, settings := range map[string]string{
		"default": "",
		// This service has other user IDs on the server than the container that copies its files.
		"privileged": `overrides = { web = { config = { "security.privileged" = "true" } } }`,
	} {
		t.Run(name, func(t *testing.T) { moveFolderIntoVolume(t, newStage(t), settings) })
	}
}

func moveFolderIntoVolume(t *testing.T, s *stage, settings string) {
	run, folder := s.cli(), serverFolder(t)
	run.file("diary/compose.yaml", diaryProject)
	config := func(tag int, data string, more ...string) string {
		return s.provider() + stack("diary", append(more, fmt.Sprintf("variables = { TAG = %d, DATA = %q }", tag, data))...)
	}
	imported := fmt.Sprintf("volumes = { config = { import_from = %q } }", folder)
	run.apply(config(1, folder))
	says(t, run.fails(config(1, "config")), "import_from")
	run.rollsBack(config(3, "config", imported), failedMigration+" after 1 stop 3")
	s.prints("diary-web", "cat /config/rows", "1\nstop\n1")
	run.apply(config(2, "config", imported, settings))
	s.prints("diary-web", "cat /config/rows; stat -c %u /config/rows", "1\nstop\n1\nstop\n2\n0")
	run.settled()
	says(t, run.fails(config(2, serverFolder(t), settings)), "has no files")
	run.apply(config(2, folder, settings))
	s.prints("diary-web", "cat /config/rows", "1\nstop\n1\nstop\n2")

	run.apply(config(2, folder, settings, fmt.Sprintf("adopt_folders = [%q]", folder)))
	mustShell(t, "rm "+folder+"/rows")
	s.prints("diary-web", "cat /config/rows; stat -c %u /config/rows", "1\nstop\n1\nstop\n2\nstop\n2\n0")
	run.destroy()
}
