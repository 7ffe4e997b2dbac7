//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

// anyFiles creates files of all kinds and with awkward names in the current folder.
const anyFiles = `mkdir -p sub "$(printf 'd\377')"; mkfifo pipe sub/pipe; ln -s ab link; ln -s sub folder-link
for name in 'two  spaces' 'line\nbreak' 'caf\351' 'caf\350' 'a*' ab 'd\377/f' sub/z z; do printf "$name" >"$(printf "$name")"; done`

// sumsOfFiles describes all regular files and links below the current folder.
const sumsOfFiles = `(find . -type f -exec cat {} +; find . -type f -o -type l) | od -An -v -tx1 | tr ' ' '\n' | grep . | sort | md5sum`

func TestOfficialBackupsCanBeReadForAnyFileAndWithoutTheStack(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	repository := serverFolder(t)
	base := s.provider() + offsite(repository)
	run.file("shop/compose.yaml", `volumes: {data: , inner: }
services: {web: {image: "example/service:1", restart: always, volumes: [data:/data, inner:/data/inner]}}`)
	run.apply(base + stack("shop", backedUp()))
	u := s.shellIn(run)

	s.inside("shop-web", "cd /data; echo nested >inner/a; "+anyFiles)
	want := s.shows("shop-web", "cd /data; "+sumsOfFiles)
	first := partOf(t, u.types(0, "homelabops backup shop"), `Backup (\w+) of`)
	s.inside("shop-web", "rm /data/caf*")
	s.backUp()

	listing := u.types(0, "homelabops history shop:/data", "named pipe", "link to ab", "mount", `caf\351`, `line\012break`, `two\040\040spaces`, "1 of 2")
	u.types(0, partOf(t, listing, `To download one: (.*)`)+"; ls -b", `caf\350`)
	if strings.Contains(u.types(0, "homelabops history 'shop:/data/a*'"), "/data/ab") {
		t.Error("a name was read as a pattern")
	}
	u.types(0, "homelabops history shop:/data/folder-link/z", "shop:/data/sub/z")
	u.types(0, "homelabops history shop:/data/folder-link/", "shop:/data/sub/pipe")
	u.types(1, `homelabops cp --backup latest shop:/data/$'caf\351' .`, "use --backup "+first)
	u.types(1, "homelabops cp --backup latest shop:/data/pipe .", "is a named pipe")
	u.types(0, "homelabops cp --backup latest shop:/data/link .; readlink link", "is copied as a link")
	u.isRefused(`homelabops cp --backup "" shop:/data/z .`, "--backup is empty")

	t.Log("a folder is copied back past its pipes, and with the mount in it")
	s.inside("shop-web", "cd /data; rm -r inner/a sub z ab link")
	u.types(0, "homelabops cp --backup "+first+" shop:/data/. shop:/data", "Left out /data/pipe", "Left out /data/sub/pipe")
	s.prints("shop-web", "cd /data; "+sumsOfFiles, want)

	t.Log("a folder that is too large for one search")
	s.inside("shop-web", "mkdir /data/sub/many; cd /data/sub/many; seq 20100 | xargs touch")
	s.backUp()
	u.types(0, "homelabops history shop:/data/sub", "shop:/data/sub/many folder", "1 of 3", "3 of 3")

	t.Log("the stack is gone")
	run.apply(base)
	u.types(0, "homelabops history shop", "backup."+first)
	u.types(0, "homelabops history shop "+first, "the volumes that it has left")
	u.types(0, "homelabops cp --backup "+first+" shop/web:/data .; cd data; "+sumsOfFiles, want)
	u.types(0, "homelabops history shop:/shop-inner", "shop:/shop-inner/a")
	u.isRefused("homelabops history shpo", "no homelabops_backup of the project has a backup of it")

	for _, volume := range []string{"shop-data", "shop-inner", "shop-web-cache"} {
		s.incus("storage", "volume", "delete", s.Pool(), volume)
	}
	run.apply(base + stack("shop", backedUp(partOf(t, u.types(0, "homelabops history shop "+first), "`(restore = .*?)`"))))
	s.prints("shop-web", "cd /data; "+sumsOfFiles, want)

	t.Log("a folder that is damaged in the repository fails the copy")
	// All empty folders share one tree, which is in a pack of the first backup. Removing that pack leaves the other folders of the new backup intact.
	s.inside("shop-web", "mkdir /data/sub/empty; touch /cache/new")
	newest := partOf(t, u.types(0, "homelabops backup shop"), `Backup (\w+) of`)
	tree := partOf(t, s.shows(theAgent, "backup restic cat tree "+newest+":/backup/shop/shop-data/sub"), `"name":"empty".*?"subtree":"(\w+)"`)
	pack := partOf(t, s.shows(theAgent, "backup restic find --show-pack-id --tree "+tree), `pack (\w{64})`)
	mustShell(t, "rm "+repository+"/data/*/"+pack)
	s.inside(theAgent, "rm -f $(find / -xdev -name "+pack+")") // from restic's cache
	u.types(1, "homelabops cp --backup latest shop:/data damaged", "could not list the folder")
}

func TestOfficialAnOlderBackupIsRestoredAfterAFailedRecovery(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	base := s.provider() + offsite(serverFolder(t))
	const file = `{volumes: {data: }, services: {web: {image: "example/service:%d", restart: always, volumes: [data:/cache],
  entrypoint: [sh, -c, "[ ! -e /cache/corrupt ] || exit 1; exec service"]}}}`
	for release, row := range []string{"good", "corrupt"} {
		run.file("shop/compose.yaml", fmt.Sprintf(file, release+1))
		run.apply(base + stack("shop", backedUp()))
		s.inside("shop-web", "touch /cache/"+row)
		s.backUp()
	}
	run.apply(base)
	s.incus("storage", "volume", "delete", s.Pool(), "shop-data")

	failure := run.fails(base + stack("shop", backedUp(latest)))
	outputHas(t, failure, "The new instances have been removed", "homelabops history shop")
	good := s.backups("shop")[1].ID
	steps := s.shellIn(run).types(0, "homelabops history shop "+good, "example/service:1")
	run.file("shop/compose.yaml", fmt.Sprintf(file, 1))
	says(t, run.applies(base+stack("shop", backedUp(partOf(t, steps, "`(restore = .*?)`")))), "whose recovery has failed")
	s.prints("shop-web", "ls /cache", "good")
}
