package backups

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

func TestWhichLinksBelongToADatabase(t *testing.T) {
	exists := func(file string) bool { return file == "/v/db/postmaster.opts" }
	for link, want := range map[string]bool{
		"/v/db/pg_tblspc/16384":   true,
		"/v/db/pg_wal":            true,
		"/v/db/server.crt":        false,
		"/v/copy/pg_tblspc/16384": false,
	} {
		if got := IsDatabaseLink(link, exists); got != want {
			t.Errorf("%s: got %t", link, got)
		}
	}
}

func TestWhichTablespacesABackupLacks(t *testing.T) {
	m := backup.Manifest{Volumes: []backup.Volume{{Folder: "db"}, {Folder: "fast"}}}
	server := backup.Layout{Mounts: []backup.DataMount{{Path: "/data", Volume: "db"}, {Path: "/fast", Volume: "fast"}, {Path: "/slow", Folder: "/mnt/slow"}}}
	reader := backup.Layout{Mounts: []backup.DataMount{{Path: "/source", Volume: "db"}}}
	for _, c := range []struct{ link, target, want string }{
		{"db/pg_tblspc/1", "/fast/one", ""},
		{"db/pg_tblspc/1", "/data/inner", ""},
		{"db/pg_tblspc/1", "/slow/one/", "/slow/one"},
		{"db/pg_tblspc/1", "/var/one", "/var/one"},
		{"db/pg_wal", "../fast/wal", ""},
		{"db/pg_wal", "../wal", "/wal"},
		{"unused/pg_wal", "/wal", ""},
	} {
		for _, layouts := range [][]backup.Layout{{server, reader}, {reader, server}} {
			if got := strings.Join(linksOutside(m, layouts, map[string]string{c.link: c.target}), " "); got != c.want {
				t.Errorf("%+v: got %q", c, got)
			}
		}
	}
}
