//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// partOf returns the part of a message that the group of a pattern matches.
func partOf(t *testing.T, output, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(strings.Join(strings.Fields(output), " "))
	if match == nil {
		t.Fatalf("%s is missing in:\n%s", pattern, output)
	}
	return match[1]
}

func TestOfficialMountsInsideAFolderAndItsAdoption(t *testing.T) {
	s, top := newStage(t), serverFolder(t)
	mustShell(t, "cd "+top+"; chmod 755 .; mkdir x y; echo old >x/old.conf; echo y >y/file; head -c 3M /dev/urandom >x/film; ln x/film film")
	run := s.cli()
	config := func(mounts string, more ...string) string {
		run.file("shop/compose.yaml", fmt.Sprintf(`{volumes: {cache: }, services: {web: {image: "example/service:1", tmpfs: [/x/tmp], volumes: [%s]}}}`,
			strings.ReplaceAll(mounts, "TOP", top)))
		return s.provider() + stack("shop", more...)
	}
	const inside = ", cache:/x/cache, TOP/y:/x/cache/y:ro, TOP/y/file:/x/file:ro"

	run.apply(config("TOP/x:/x" + inside))
	s.inside("shop-web", "echo cached >/x/cache/a; touch /x/tmp/a")
	s.incus("restart", "--force", "shop-web")
	s.inside("shop-web", "for n in $(seq 100); do [ -s /x/file ] || sleep 0.1; done")
	s.prints("shop-web", "cat /x/cache/a /x/cache/y/file /x/file; ls /x/tmp; touch /x/file 2>/dev/null || echo locked", "cached\ny\ny\nlocked")
	mustShell(t, "test ! -e "+top+"/x/cache/a")
	run.settled()

	adopt := fmt.Sprintf("adopt_folders = [%q]", top)
	says(t, run.applies(config("TOP/x:/x"+inside, adopt)), "needs about 3.0 MiB", "they are copies, which take 3.0 MiB")

	mustShell(t, "cd "+top+"/x; mkdir -p etc more; echo new >etc/new.conf; echo more >more/a; chown 7:8 etc/new.conf")
	const parts = ", TOP/x/old.conf:/old.conf, TOP/x/etc/new.conf:/new.conf:ro, TOP/x/more:/more"
	edited := config("TOP/x:/x:ro, TOP:/all"+inside+parts, adopt)
	for range 2 {
		mustShell(t, "export INCUS_DIR="+s.Server().Dir+"; "+partOf(t, run.fails(edited), "would be an empty folder.*? run `(.*?)`"))
	}
	run.apply(edited)
	s.prints("shop-web", "echo live >/all/x/live; cat /old.conf /new.conf /more/a /x/live; stat -c %u:%g /new.conf", "old\nnew\nmore\nlive\n7:8")

	run.destroy()
	run.apply(config("TOP/x:/x:ro"+inside, adopt))
	s.prints("shop-web", "cat /x/live /x/cache/a", "live\ncached")
	run.settled()
	run.destroy()
}

func TestOfficialImportOfAnAnonymousVolumeBelowANamedOne(t *testing.T) {
	s, docker := newStage(t), serverFolder(t)
	run := s.cli()
	config := func(name, mount string, more ...string) string {
		run.file(name+"/compose.yaml", fmt.Sprintf(`volumes: {db: }
services:
  db:
    image: postgres:17.6
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*"]
    volumes: [%s]
`, mount))
		return s.provider() + stack(name, more...)
	}
	mustShell(t, "mkdir -p "+docker+"/named/data")
	run.apply(config("old", docker+"/anonymous:/var/lib/postgresql/data"))
	s.inside("old-db", "psql -U postgres -c 'create table notes as select 7'")
	run.destroy()

	named := fmt.Sprintf("db = { import_from = %q }", docker+"/named")
	refusal := run.fails(config("both", "db:/var/lib/postgresql", "volumes = {"+named+"}"))
	advised := strings.Replace(partOf(t, refusal, `the database would start empty.*? set (".*?\})`), "FOLDER", docker+"/anonymous", 1)
	for name, volumes := range map[string]string{"both": named + ", " + advised, "inner": advised} {
		run.apply(config(name, "db:/var/lib/postgresql", "volumes = {"+volumes+"}"))
		s.prints(name+"-db", "psql -U postgres -Atc 'table notes'", "7")
		run.settled()
		run.destroy()
	}
}
