//go:build lab

package acceptance_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

func TestOfficialStackMediaWikiMovesInFromFoldersAndBack(t *testing.T) {
	w := &wiki{stage: newStage(t)}
	engine := docker.Start(t, "library/postgres:17.6", "library/mediawiki")
	run, home := w.cli(), serverFolder(t)
	data := filepath.Join(home, "appdata")
	there := func(script string) string {
		t.Helper()
		out, err := engine.Run(t.Context(), "sh", "-ec", "cd "+home+"/wiki\n"+script)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	const pages = "select page_title from mediawiki.page order by 1"
	edit := func(title string) string { return "cd /var/www/html; echo text | php maintenance/edit.php " + title }
	content := func() string { return mustShell(t, "cd "+data+"; find . -printf '%p %U %s %T@\\n' | sort | md5sum") }

	file := strings.NewReplacer("volumes: {db: , settings: }\n", "", "[db:", "["+data+"/db:", "[settings:", "["+data+"/settings:").Replace(wikiProject)
	run.file("wiki/compose.yaml", file)
	run.file("wiki/.env", "TAG="+oldWiki)
	mustShell(t, "cp -r "+run.w.Dir+"/wiki "+home)
	there("docker compose up --detach --pull never\nfor n in 1 2 3; do docker exec wiki-web-1 sh -c \"" + edit("Docker$n") + "\"; done")

	plain, adopting := w.provider()+stack("wiki"), w.provider()+stack("wiki", fmt.Sprintf("adopt_folders = [%q]", data))
	says(t, run.fails(adopting), "it is in use")
	there("docker compose stop")
	before := content()
	says(t, run.applies(adopting), "The folder gets no new data")
	w.inside("wiki-web", edit("Stack"))
	want, schema := []string{"Docker1", "Docker2", "Docker3", "Main_Page", "Stack"}, w.schema()

	run.file("wiki/compose.yaml", file+wikiFailure)
	run.file("wiki/.env", "TAG="+newWiki)
	says(t, run.fails(adopting), "Error: Rolled back", "found the table mediawiki.block_target")
	if w.hasSchema(schema); !slices.Equal(w.sql(pages), want) || content() != before {
		t.Fatalf("after the rollback, the pages are %q. The folders are unchanged: %t", w.sql(pages), content() == before)
	}
	run.file("wiki/compose.yaml", file)
	run.file("wiki/.env", "TAG="+oldWiki)
	run.settled()
	says(t, run.fails(plain), "would get the stale data")

	there("docker compose up --wait db; docker compose stop")
	says(t, run.applies(adopting), "Adopted folder was changed")

	run.destroy()
	db, settings := "wiki-"+compose.VolumeKey(data+"/db"), "wiki-"+compose.VolumeKey(data+"/settings")
	w.incus("launch", w.Image(t, "web/1.0.0"), "pack")
	w.incus("storage", "volume", "attach", w.Pool(), db, "pack", "db", "/db")
	w.incus("storage", "volume", "attach", w.Pool(), settings, "pack", "settings", "/settings")
	mustShell(t, fmt.Sprintf(`cd %s; export INCUS_DIR=%s; incus --project %s exec pack -- tar -c -C / db settings >../data.tar </dev/null
mkdir ../old; mv db settings ../old; tar --numeric-owner -xf ../data.tar`, data, w.Server().Dir, w.project))
	w.incus("delete", "--force", "pack")
	got := strings.Fields(there("docker compose up --wait db >/dev/null 2>&1; " +
		"docker exec wiki-db-1 psql -U wiki -Atc '" + pages + "'; docker compose stop 2>/dev/null"))
	t.Logf("back in Docker: %d of %d pages are lost", len(onlyInFirst(want, got)), len(want))
	if !slices.Equal(got, want) {
		t.Errorf("Docker has the pages %q", got)
	}

	for _, name := range []string{db, settings} {
		w.incus("storage", "volume", "unset", w.Pool(), name, app.KeyAdopted)
	}
	says(t, run.applies(plain), "Database outside restore points")
	run.destroy()
}
