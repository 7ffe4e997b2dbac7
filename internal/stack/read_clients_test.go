package stack

import (
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

func TestWhichServiceIsOnlyAClientOfADatabase(t *testing.T) {
	env := map[string]string{"PGDATA": "/pg", "PG_MAJOR": "18"}
	official := app.ImageConfig{Env: env, Entrypoint: []string{"docker-entrypoint.sh"}, Command: []string{"postgres"}}
	derived := app.ImageConfig{Env: env, Entrypoint: []string{"/init.sh"}, Volumes: []string{"/dumps"}}
	mariadb := app.ImageConfig{Env: map[string]string{"MARIADB_VERSION": "11.8.2"}, Command: []string{"mariadbd"}}
	for _, c := range []struct {
		image  app.ImageConfig
		keys   string
		client bool
	}{
		{official, ``, false},
		{official, `command: -c fsync=off`, false},
		{official, `command: pg_dump -U postgres shop, volumes: ["own:/dumps"]`, true},
		{official, `entrypoint: /run, volumes: ["own:/pg"]`, false},
		{official, `entrypoint: /run, volumes: ["own:/var/lib/postgresql/data"]`, false},
		{official, `entrypoint: /run, volumes: ["own:/mine"], environment: {PGDATA: /mine/pg}`, false},
		{official, `entrypoint: /run, volumes: ["own:/pg:ro"]`, true},
		{official, `entrypoint: /run, volumes: ["db:/pg"]`, true},
		{official, `entrypoint: /run, volumes: [{type: volume, source: db, target: /pg, volume: {subpath: second}}]`, false},
		{derived, `volumes: ["own:/dumps"]`, true},
		{derived, `volumes: ["/srv/pg:/pg"]`, false},
		{derived, `entrypoint: postgres`, false},
		{mariadb, `command: mariadb-dump shop`, true},
		{mariadb, `command: mysqldump, volumes: ["own:/var/lib/mysql"]`, false},
		{mariadb, `command: /run, volumes: ["own:/data"]`, false},
		{mariadb, `command: /run}, server: {image: example/it`, true},
		{app.ImageConfig{}, `command: psql`, false},
	} {
		file := `{volumes: {db: , own: }, services: {db: {image: postgres, volumes: ["db:/pg"]}, it: {image: example/it, ` + c.keys + `}}}`
		change := draftOf(t, file).Plan(nil, PrivateState{})
		it := change.Services[slices.IndexFunc(change.Services, func(s ServiceChange) bool { return s.Name == "it" })]

		if got := change.isClient(it, compose.ImageOf(&c.image)); got != c.client {
			t.Errorf("%v with %s: it is a client: %t", c.image.Entrypoint, c.keys, got)
		}
	}
}
