package app_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

func TestDatabaseHosts(t *testing.T) {
	for variable, want := range map[string]string{
		"WORDPRESS_DB_HOST=NAS.lan:3306":                    "nas.lan",
		"DATABASE_URL=postgres://a:b@c@10.0.0.5/news?ssl=0": "10.0.0.5",
		"SPRING_DATASOURCE_DB_URL=jdbc:mysql://db/shop":     "db",
		"DATABASE_URL=sqlite:///data/a.db":                  "",
		"PGHOST=/run/postgresql":                            "",
		"REDIS_URL=redis://localhost:6379":                  "",
		"MYSQL_ROOT_HOST=%":                                 "",
		"DB_NAME=shop":                                      "",
		"SMTP_HOST=mail.example.net":                        "",
	} {
		name, value, _ := strings.Cut(variable, "=")
		if got := strings.Join(app.DatabaseHosts(map[string]string{name: value}), " "); got != want {
			t.Errorf("%s: got %q, want %q", variable, got, want)
		}
	}
}
