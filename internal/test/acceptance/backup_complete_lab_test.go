//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// This file tests that a backup with default settings has all the data, and that damage is noticed.

// homeProjects keep their data in the folders of a shared env file. The dashboard reads the parent of the others, and two of them share a library.
var homeProjects = map[string]string{
	"wiki": `services:
  web: {image: "example/service:1", restart: always, volumes: ["${DATA}/wiki/files:/config", "${MEDIA}/library:/library"]}
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    volumes: ["${DATA}/wiki/db:/var/lib/postgresql/data"]
`,
	"films":     `services: {web: {image: "example/service:1", restart: always, volumes: ["${DATA}/films:/config", "${MEDIA}/library:/library"]}}`,
	"dashboard": `services: {web: {image: "example/service:1", restart: always, volumes: ["${DATA}:/appdata:ro"]}}`,
}

func TestOfficialInitGivesAHomeThatSurvivesItsServer(t *testing.T) {
	t.Parallel()
	s, disk := privateStage(t), serverFolder(t)
	run := s.cli()
	for name, file := range homeProjects {
		run.file("projects/"+name+"/compose.yaml", file)
	}
	run.file("shared.env", fmt.Sprintf("DATA=%[1]s/appdata\nMEDIA=%[1]s/media\n", disk))
	mustShell(t, "cd "+disk+"; mkdir -p appdata/wiki/files appdata/wiki/db appdata/films media/library; touch appdata/wiki/files/old appdata/films/old")
	run.file("terraform.tfvars", fmt.Sprintf("backup_repository = %q\nbackup_password = \"not-a-real-secret\"\n", serverFolder(t)))

	run.w.Env = append(run.w.Env, s.overHTTPS()...)
	u := s.shellIn(run)
	u.types(0, "homelabops init projects", "again with --env-file", "Marked REFUSED: 3")
	u.types(0, "homelabops init --env-file shared.env projects >main.tf; cat main.tf; $TERRAFORM init >/dev/null", "WILL SEE OUTDATED FILES", "Stacks: 3")
	u.types(0, "homelabops apply -auto-approve")

	files := [][2]string{{"wiki-web", "/config/a"}, {"wiki-web", "/library/b"}, {"films-web", "/config/c"}, {"films-web", "/library/d"}}
	for _, file := range files {
		s.inside(file[0], "echo written >"+file[1])
	}
	s.inside("wiki-db", psql(thousandRows))

	for loss := 1; loss <= 2; loss++ {
		s.inside("wiki-db", psql("insert into rows values (0)"))
		u.types(0, "homelabops backup")
		moment := partOf(t, u.types(0, "homelabops history wiki"), `(\d{4}-\S+ \S+ UTC)`)
		u.types(0, "homelabops status wiki", moment)

		s.Delete(t)
		mustShell(t, "rm -r "+disk+"/*; rm "+run.w.Dir+"/terraform.tfstate*")
		s = privateStage(t)
		run.w.Env = append(run.w.Env, s.overHTTPS()...)
		u = s.shellIn(run)
		u.types(0, "$TERRAFORM apply -auto-approve -var restore=latest", moment)
		u.types(0, "homelabops status wiki", moment)
		for _, file := range files {
			s.prints(file[0], "cat "+file[1], "written")
		}
		s.prints("wiki-db", psql("select count(*) from rows"), fmt.Sprint(1000+loss))
	}
}

func TestOfficialUpgradeWithAFolderThatNoBackupHas(t *testing.T) {
	t.Parallel()
	u, folder := newUpgrade(privateStage(t), "025ea623"), serverFolder(t)
	base := u.provider() + offsite(serverFolder(t))
	u.now.file("wiki/compose.yaml", fmt.Sprintf(`services: {web: {image: "example/service:1", restart: always, volumes: ["%s:/wiki"]}}`, folder))
	u.earlier.apply(base + stack("wiki", backedUp()))
	u.inside("wiki-web", "echo page >/wiki/a")
	u.backUp()
	earlier := u.backups("wiki")[0].ID

	user := u.shellIn(u.now)
	user.types(0, "homelabops status", "the backups of wiki lack "+folder)
	user.types(0, "homelabops apply -auto-approve", "Backups lack data")
	user.types(0, "homelabops backup wiki", "IT LACKS "+folder)
	user.types(0, "homelabops history wiki", "CAUTION: lacks "+folder)

	refusal := u.now.fails(base + stack("wiki", backedUp(`max_pause = "1m"`)))
	u.now.apply(base + stack("wiki", backedUp(partOf(t, refusal, ` (folders = \[.*?\]) #`))))
	if out := user.types(0, "homelabops backup wiki; homelabops status"); strings.Contains(strings.ToLower(out), "lack") {
		t.Error("the answer has not helped")
	}
	user.types(0, "homelabops cp --backup latest wiki:/wiki/a .; cat a", "page")
	user.types(0, "homelabops history wiki "+earlier, "lacks "+folder)
}

func TestOfficialDamageInARepositoryIsReportedByDefault(t *testing.T) {
	nas := newStage(t)
	repository := nas.restServer()
	nas.inside("rest", "echo --append-only >/flags; killall restic-rest-server")

	s := privateStage(t)
	run, box := s.cli(), s.inbox()
	run.file("album/compose.yaml", `{services: {web: {image: "example/service:1", restart: always, volumes: [photos:/photos]}}, volumes: {photos: }}`)
	config := s.provider() + offsite(repository) + stack("album", backedUp()) + homeMonitor(fmt.Sprintf("ping_url = %q", box.url))
	run.apply(config)
	s.inside("album-web", "head -c 12000000 /dev/urandom >/photos/a")
	s.backUp()

	t.Log("a check that is running holds up no backup")
	release, checked := s.wrapRestic("check", hold), make(chan error, 1)
	go func() { checked <- s.exec(t.Context(), theAgent, "backup check") }()
	s.awaitHeld()
	s.backUp()
	release()
	if err := <-checked; err != nil {
		t.Fatal(err)
	}

	t.Log("the first scheduled run after a week finds a damaged pack")
	nas.inside("rest", `printf XX | dd conv=notrunc bs=1 seek=500000 of=$(find /data/data -type f -size +1000k | head -n 1)`)
	s.incus("config", "set", theAgent, `user.backup-task.check={"began":"2020-01-01T00:00:00Z","good":"2020-01-01T00:00:00Z"}`)
	run.apply(strings.Replace(config, "@every 9000h", "@every 1m", 1))
	box.gets(t, time.Now(), "PROBLEM", "the repository of backup offsite has failed its check")
	s.shellIn(run).types(0, "homelabops status", "PROBLEM: the repository of backup offsite has failed its check")
}

func TestOfficialDrillReadsAllPagesOfPostgreSQL(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	run.file("ledger/compose.yaml", strings.NewReplacer("17.6", "18.1", "postgresql/data", "postgresql").Replace(ledger)) // with checksums
	const monthly = `drill_every = "30d"`
	config := s.provider() + offsite(serverFolder(t)) + stack("ledger", backedUp(monthly)) + wikiWithDatabase(1, "", backedUp(monthly))
	run.apply(config)

	s.inside("ledger-db", psql(thousandRows)+"; "+psql("checkpoint"))
	s.inside("ledger-db", "printf XXXX | dd bs=1 seek=12000 conv=notrunc of=$PGDATA/$("+psql("select pg_relation_filepath('rows')")+")")
	s.inside("pg", "install -d -o postgres /outside; "+psql("create tablespace outside location '/outside'")+"; "+
		psql("create table far tablespace outside as select 1")+"; "+psql("checkpoint"))
	s.backUp()
	outputHas(t, run.fails(config), "database postgres: rows: invalid page in block 1", "Backup lacks a part of a database",
		"lacks the data of PostgreSQL in /outside")
	s.isTidy()

	s.inside("ledger-db", psql("vacuum full rows")) // from the pages in memory
	s.inside("pg", psql("alter table far set tablespace pg_default")+"; "+psql("drop tablespace outside")+"; "+psql("checkpoint"))
	s.backUp()
	outputHas(t, run.applies(config), "The checksums of PostgreSQL in ledger-db are correct", "PostgreSQL in pg can be read, but it has no checksums")
}
