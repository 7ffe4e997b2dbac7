//go:build lab

package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const (
	theAgent       = "backup-offsite"
	resticPassword = "canary 'of\" $the repository"
	toOffsite      = "to = homelabops_backup.offsite.id"
	latest         = `restore = "latest"`
)

// offsite returns a homelabops_backup whose schedule never gets in the way.
func offsite(repository string, more ...string) string {
	return fmt.Sprintf(`resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = %q
  schedule   = "@every 9000h"
  secrets_wo = { RESTIC_PASSWORD = %q }
  secrets_wo_version = 1
  %s
}
`, repository, resticPassword, strings.Join(more, "\n  "))
}

// backedUp returns the argument backup.
func backedUp(more ...string) string {
	return "backup = {\n" + strings.Join(append(more, toOffsite), "\n") + "\n}"
}

// privateStage is an empty server of the test's own.
func privateStage(t *testing.T) *stage {
	t.Helper()
	project := strings.ToLower(strings.TrimPrefix(t.Name(), "TestOfficial"))
	return &stage{Lab: lab.Private(t, project), t: t, project: project}
}

// restServer starts restic's REST server as the instance "rest", and returns its repository.
func (s *stage) restServer(more ...string) string {
	s.t.Helper()
	s.cli().apply(s.provider() + `resource "homelabops_instance" "rest" {
  name    = "rest"
  image   = "restic/rest-server:0.13.0"
  command = ["sh", "-c", "mkdir /data; touch /flags; while sleep 0.1; do restic-rest-server --no-auth --path /data $(cat /flags); done"]
  init    = true
  health  = { tcp = { port = 8000 } }
  rollout = { min_healthy_time = "0s", settle_time = "0s" }
` + strings.Join(more, "\n") + "\n}")
	return "rest:http://" + s.addressOf("rest") + ":8000/"
}

// gateway returns the server's address on the lab's network.
func (s *stage) gateway() string {
	s.t.Helper()
	address, _, _ := strings.Cut(s.onServer("network", "get", s.Network(), "ipv4.address"), "/")
	return address
}

func (s *stage) tryBackup(arguments ...string) error {
	ctx, stop := context.WithTimeout(s.t.Context(), 15*time.Minute)
	defer stop()
	_, err := s.Incus(ctx, append([]string{"exec", "--project", s.project, theAgent, "--", "backup", "now"}, arguments...)...)
	return err
}

func (s *stage) backUp(names ...string) {
	s.t.Helper()
	if err := s.tryBackup(names...); err != nil {
		s.t.Fatal(err)
	}
}

// backups returns those of an owner, newest first.
func (s *stage) backups(owner string) (all []backup.Snapshot) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.shows(theAgent, "backup list")), &all); err != nil {
		s.t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(one backup.Snapshot) bool { return one.Owner != owner })
}

// wrapRestic makes the agent run a script in place of a command of restic, until the returned function is called.
func (s *stage) wrapRestic(command, script string) (unwrap func()) {
	s.t.Helper()
	s.inside(theAgent, fmt.Sprintf("cd /usr/local/bin; rm -f /held; cat >restic <<'END'\n#!/bin/sh\nif [ $1 = %s ]; then %s; fi\n"+
		"exec /usr/bin/restic \"$@\"\nEND\nchmod +x restic", command, script))
	return func() { s.inside(theAgent, "rm /usr/local/bin/restic") }
}

// longAgo is a time for restic. keep deletes only backups that are older than two days.
const longAgo = "'2020-03-01 03:30:00'"

// hasBackups checks the outcomes of an owner's backups, newest first.
func (s *stage) hasBackups(owner string, want ...string) {
	s.t.Helper()
	var got []string
	for _, one := range s.backups(owner) {
		got = append(got, one.Outcome())
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("the backups of %s are %q, want %q", owner, got, want)
	}
}

// hold is a script for wrapRestic that waits. See awaitHeld.
const hold = `touch /held; while [ -e $0 ]; do sleep 0.5; done`

func (s *stage) awaitHeld() {
	s.t.Helper()
	soon(s.t, "restic is held", func() error { return s.exec(s.t.Context(), theAgent, "test -e /held") })
}

// duringUpload calls do while a backup has its clones.
func (s *stage) duringUpload(owner string, do func()) {
	s.t.Helper()
	release, done := s.wrapRestic("backup", hold), make(chan error, 1)
	go func() { done <- s.tryBackup(owner) }()
	s.awaitHeld()
	do()
	release()
	if err := <-done; err != nil {
		s.t.Fatal(err)
	}
}

// leftovers returns an error if an instance is frozen, or if anything of a backup, a restore or a sandbox is left.
func (s *stage) leftovers() error {
	all := s.incus("list", "--format", "csv", "--columns", "ns") + s.incus("storage", "volume", "list", s.Pool(), "--format", "csv", "--columns", "n")
	if regexp.MustCompile(`FROZEN|sandbox-|homelab-ops-|backup\.`).MatchString(all) {
		return fmt.Errorf("left:\n%s", all)
	}
	return nil
}

func (s *stage) isTidy() {
	s.t.Helper()
	if err := s.leftovers(); err != nil {
		s.t.Fatal(err)
	}
}

// twoVolumes has two services with a volume each. Release 3 overwrites the rows, and fails.
const twoVolumes = `volumes: {db: , media: }
services:
  db: {image: "example/service:1", restart: always, volumes: [db:/cache]}
  web:
    image: example/service:${TAG:-1}
    restart: always
    environment: {STANDIN_DATA: /cache, STANDIN_FAILS: 1}
    volumes: [media:/cache]
`

// ledger is PostgreSQL with a second volume. See ledgerWriter.
const ledger = `volumes: {db: , files: }
configs: {hba: {content: "local all all trust\nhost all all all trust\n"}}
services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    command: [postgres, -c, "listen_addresses=*", -c, hba_file=/hba]
    configs: [hba]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 3m}
    volumes: [db:/var/lib/postgresql/data, files:/files]
`

// ledgerWriter continues ledger. It writes a file and then its row, 50 times a second.
const ledgerWriter = `  writer:
    image: postgres:17.6
    restart: always
    init: true
    volumes: [files:/var/lib/postgresql/data]
    working_dir: /var/lib/postgresql/data
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: [CMD, test, -e, "2"], interval: 1s, start_period: 3m}
    entrypoint:
      - bash
      - -c
      - |
        (echo 'create table rows (n int);'; for ((n = 1; ; n++)); do
          echo "select pg_sleep(0.02) \g $$n"; echo "insert into rows values ($$n);"
        done) | psql -q -h db -U postgres -v ON_ERROR_STOP=1
`

func psql(statement string) string {
	return `psql -U postgres -h /var/run/postgresql -Atc "` + statement + `"`
}

const thousandRows = "create table rows as select generate_series(1, 1000) as n"

// wikiWithDatabase returns an App with a volume, and PostgreSQL as an upstream that it restores. It is healthy only if it reaches that by name.
func wikiWithDatabase(tag int, rollout string, more ...string) string {
	return fmt.Sprintf(`resource "homelabops_app" "pg" {
  name     = "pg"
  type     = "postgres"
  image    = "postgres:17.6"
  replicas = 1
  volumes  = { data = { path = "/var/lib/postgresql/data" } }
  secrets_wo = { superuser = "secret" }
  secrets_wo_version = 1
  rollout  = { min_healthy_time = "1s", settle_time = "0s" }
}
resource "homelabops_app" "wiki" {
  name        = "wiki"
  type        = "generic-stateful"
  image       = "example/service:%d"
  replicas    = 1
  environment = { STANDIN_DATA = "/cache", STANDIN_FAILS = 1 }
  volumes     = { data = { path = "/cache" } }
  upstreams   = { db = { app = homelabops_app.pg.id, restore = true } }
  health      = { exec = { command = ["sh", "-c", "nc pg 5432 </dev/null"] } }
  rollout     = { min_healthy_time = "1s", settle_time = "0s", allow_downtime = true, %s }
  %s
}
`, tag, rollout, strings.Join(more, "\n  "))
}

// stackLike returns a stack that has the files of another one.
func stackLike(name, of string, more ...string) string {
	return strings.Replace(stack(name, more...), name+"/compose.yaml", of+"/compose.yaml", 1)
}
