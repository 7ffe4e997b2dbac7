//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

const (
	backupGuide = "templates/guides/apps.md"
	exportGuide = "examples/backup/README.md"
)

// follower follows the guides for the data of an App on one server.
type follower struct {
	*stage
	cli    *cli
	config string
}

func newFollower(s *stage) *follower {
	_, run := s.tutorial(backupGuide)
	config := (&follower{stage: s}).block("terraform", 0)
	run.w.Env = append(run.w.Env, "TF_VAR_password=s3cret", "INCUS_DIR="+s.Server().Dir, "INCUS_CONF="+s.Server().CLI, "INCUS_PROJECT="+s.project)
	// The test adds a user and an address for its writer, and shortens the waits.
	config = strings.NewReplacer(
		`RUN_MIGRATIONS = "1"`, `RUN_MIGRATIONS = "1", CREATE_ADMIN = "1", ADMIN_USERNAME = "admin", ADMIN_PASSWORD = "password"`,
		"  upstreams ", fmt.Sprintf("endpoint = { listen_address = %q, ports = [{ listen = 80, target = 8080 }] }\n  upstreams ", s.listen),
		"  secrets_wo_version", `rollout = { min_healthy_time = "1s", settle_time = "1s" }`+"\n  secrets_wo_version",
	).Replace(config)
	return &follower{s, run, s.provider() + config}
}

// block returns a code block of the guide, counted from its section on rollbacks. Shell commands are from the README of the script.
func (r *follower) block(language string, index int) string {
	page, start := backupGuide, "\n## Roll back an App"
	if language == "shell" {
		page, start = exportGuide, ""
	}
	text, err := os.ReadFile("../../../" + page)
	if err != nil {
		r.t.Fatal(err)
	}
	_, part, _ := strings.Cut(string(text), start)
	return regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(part, -1)[index][1]
}

// with returns the configuration with other lines in the place of Miniflux's image.
func (r *follower) with(lines string) string {
	return strings.Replace(r.config, `image       = "miniflux/miniflux:2.3.5"`, lines, 1)
}

// shell runs commands in the folder of the configuration, and answers "yes" to Terraform. The date is always the same.
func (r *follower) shell(commands string) (string, error) {
	command := exec.CommandContext(r.t.Context(), "sh", "-ec", `terraform() { echo yes | "$CLI" "$@"; }; date() { echo today; }; `+commands)
	command.Dir, command.Env = r.cli.w.Dir, append(r.cli.w.Command(r.t.Context()).Env, "CLI="+r.cli.w.CLI)
	out, err := command.CombinedOutput()
	return string(out), err
}

func (r *follower) must(commands string) {
	r.t.Helper()
	if out, err := r.shell(commands); err != nil {
		r.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
}

func (r *follower) sql(query string) string {
	return r.shows("db", `psql -U postgres -Atc "`+query+`"`)
}

func (r *follower) add(titles ...string) {
	r.t.Helper()
	for _, title := range titles {
		if !r.addCategory(title) {
			r.t.Fatalf("Miniflux has refused the row %q", title)
		}
	}
}

// expect checks the version of Miniflux, that the database has the schema of that version, and the rows whose titles begin with "row".
func (r *follower) expect(when, version, rows string) {
	r.t.Helper()
	got := fmt.Sprintf("version %s, column api_keys.token: %s, rows: %s", strings.TrimSpace(r.incus("config", "get", "miniflux", "user.homelab-ops.version")),
		r.sql("select count(*) from information_schema.columns where table_name = 'api_keys' and column_name = 'token'"),
		r.sql("select string_agg(title, ' ' order by title) from categories where title like 'row%'"))
	columns := map[string]int{"2.3.5": 1, "2.3.6": 0}[version] // 2.3.6 drops it
	if r.t.Logf("%s: %s", when, got); got != fmt.Sprintf("version %s, column api_keys.token: %d, rows: %s", version, columns, rows) {
		r.t.Fatalf("want version %s with the rows %s", version, rows)
	}
}

// TestOfficialBackupGuide follows the guide with the real Miniflux, whose version 2.3.6 drops columns that 2.3.5 needs.
func TestOfficialBackupGuide(t *testing.T) {
	r := newFollower(newStage(t))
	const next = `image = "miniflux/miniflux:2.3.6"` + "\n"
	r.cli.apply(r.config)
	r.add("row-1")

	r.whileWritingTo("db", "migration that fails afterwards", func() {
		out := r.cli.fails(r.with(next + `command = ["sh", "-c", "miniflux -migrate && echo schema is 'migrated'; exit 1"]`)) // the plan shows the quotes
		for _, part := range []string{"Rolled back", "schema is migrated", "The data of db, miniflux is as it was before this apply."} {
			if !words(part).MatchString(out) {
				t.Errorf("the output does not contain %q:\n%s", part, out)
			}
		}
		t.Log(regexp.MustCompile(`instance miniflux was down for \S+`).FindString(out))
	})
	r.expect("after the rollback", "2.3.5", "row-1")
	r.cli.write(r.config)
	r.cli.settled()

	r.whileWritingTo("db", "good update", func() { r.cli.apply(r.with(next)) })
	r.add("row-2")
	r.expect("after the update", "2.3.6", "row-1 row-2")
	r.cli.apply(r.with(next) + `data "homelabops_app" "miniflux" { name = homelabops_app.miniflux.name }
output "restore_points" { value = data.homelabops_app.miniflux.restore_points }`)
	r.must(`terraform output restore_points | grep '"image" = "miniflux/miniflux:2.3.5"'`)

	r.cli.apply(r.with(r.block("hcl", 0)))
	r.cli.settled()
	r.expect("after a return", "2.3.5", "row-1")
	r.add("row-3")
	r.cli.apply(r.with(next + `restore_point = "miniflux-g1-2.3.6"`))
	r.expect("after going forward again", "2.3.6", "row-1 row-2")

	script, err := filepath.Abs("../../../examples/backup/backup.sh")
	if err != nil {
		t.Fatal(err)
	}
	r.must("cp " + strconv.Quote(script) + " .")
	// As after a return on ZFS, only a spare volume has the restore point that the guide exports.
	r.must(`incus storage volume copy default/db-0-data-g0 default/spare; incus storage volume unset default spare user.homelab-ops.app
		incus storage volume set default spare user.copy-of=db-0-data-g0; incus storage volume snapshot delete default db-0-data-g0 miniflux-g0-2.3.5`)
	r.add("row-4")
	confirmed := strings.Split(r.sql("select title from categories"), "\n")
	r.whileWritingTo("db", "backup", func() { r.must(r.block("shell", 0) + r.block("shell", 1)) })
	r.cli.settled()
	r.must("grep 2.3.6 backups/today/versions.txt; grep miniflux/miniflux:2.3.5 backups/before-update/versions.txt")
	r.refusesBadBackups()

	old := r.cli.w.Dir
	empty := emptyLab(t)
	for _, tc := range []struct{ name, copies, image, version, rows string }{
		{"with the old state", "cp -r OLD/backups OLD/terraform.tfstate .", next + `restore_point = "miniflux-g1-2.3.6"`, "2.3.6", "row-1 row-2 row-4"},
		{"a restore point, without state", "mkdir backups; cp -r OLD/backups/before-update backups/today", r.block("hcl", 0), "2.3.5", "row-1"},
	} {
		fresh := newFollower(&stage{Lab: empty, t: t, project: r.project, listen: empty.ForwardAddress(t)})
		fresh.cli.write(fresh.with(tc.image))
		fresh.must(strings.ReplaceAll(tc.copies, "OLD", strconv.Quote(old)))
		fresh.must(`incus project create "$INCUS_PROJECT" -c features.images=false -c features.profiles=false </dev/null`)
		fresh.must(fresh.block("shell", 2))
		fresh.expect("on an empty server, "+tc.name, tc.version, tc.rows)
		if tc.version == "2.3.6" {
			restored := strings.Split(fresh.sql("select title from categories"), "\n")
			lost := slices.DeleteFunc(slices.Clone(confirmed), func(title string) bool { return slices.Contains(restored, title) })
			if t.Logf("%d rows before the backup, %d lost", len(confirmed), len(lost)); len(lost) > 0 {
				t.Errorf("these rows are lost: %q", lost)
			}
		}
		fresh.add("after the loss")
		fresh.cli.settled()
		fresh.cli.destroy()
		fresh.must(`incus storage volume delete default db-0-data-g0; incus project delete "$INCUS_PROJECT"`)
	}
	r.cli.destroy()
}

// refusesBadBackups checks that the script fails clearly, leaves nothing behind, and leaves the Apps running.
func (r *follower) refusesBadBackups() {
	for arguments, want := range map[string]string{
		"backups/today miniflux db":         "already exists",
		"'backups/a b' miniflux 'no such'":  "there is no App named no such",
		"'backups/a b' miniflux":            "have no volumes",
		"-r none 'backups/a b' miniflux db": "has no snapshot none",
	} {
		if out, err := r.shell("./backup.sh " + arguments); err == nil || !strings.Contains(out, want) {
			r.t.Errorf("backup.sh %s: %v, want an error with %q:\n%s", arguments, err, want, out)
		}
	}
	r.must(`test "$(ls backups | xargs)" = "before-update today"; ! incus project list --format csv | grep -e -backup-miniflux`)
	r.add("after the backups")
}

// emptyLab starts a second server for one test.
func emptyLab(t *testing.T) *lab.Lab {
	dir := fmt.Sprintf("/var/tmp/homelabops-test-%d-empty", os.Getpid())
	t.Cleanup(func() {
		if err := lab.Down(context.Background(), dir, true); err != nil {
			t.Error(err)
		}
	})
	l, err := lab.Up(t.Context(), dir, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
