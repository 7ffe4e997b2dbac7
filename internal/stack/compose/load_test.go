package compose

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

type files = map[string]string

// input writes files into a new folder. The project is in app/compose.yaml.
func input(t testing.TB, all files) Input {
	t.Helper()
	root := filepath.Join(t.TempDir(), "configuration")
	for name, content := range all {
		file := filepath.Join(root, "app", name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return Input{Name: "shop", Root: root, Files: []string{"app/compose.yaml"}}
}

func load(t *testing.T, in Input) *Project {
	t.Helper()
	p, err := Load(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// web returns a project with one service that has the given lines.
func web(lines ...string) files {
	return files{"compose.yaml": "services:\n  web:\n    image: nginx\n    " + strings.Join(lines, "\n    ") + "\n"}
}

func smb(device, options string) files {
	return web(fmt.Sprintf("volumes: [nas:/nas]\nvolumes: {nas: {driver_opts: {type: cifs, device: %q, o: %q}}}", device, options))
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func notes(p *Project) string { return fmt.Sprint(p.Notes) }

const shop = `services:
  web:
    image: ghcr.io/example/shop:${TAG}
    restart: always
    command: serve --name "my shop"
    ports: ["127.0.0.1:8000:80", "9000-9002:9000-9002/udp"]
    env_file: web.env
    environment:
      WORKERS: "4"
      DEBUG: "true"
      MOTD: |
        two
        lines
    volumes: [media:/media, ./config:/config, ./nginx.conf:/etc/nginx.conf:ro, /srv/photos:/photos:ro]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    image: ghcr.io/example/shop:${TAG}
  cron:
    image: ghcr.io/example/shop:${TAG}
    restart: always
    entrypoint: /cron.sh
    volumes: [media:/media:ro]
  db_main:
    image: postgres:17
    container_name: postgres
    healthcheck: {test: pg_isready -U $$USER, start_period: 10m}
    volumes: [db:/var/lib/postgresql/data]
volumes: {db: , media: }
`

func shopFiles() files {
	return files{"compose.yaml": shop, ".env": "TAG=1.2\n", "web.env": "URL=https://shop.example\nWORKERS=1\n", "nginx.conf": "a", "config/a/b.ini": "b"}
}

func TestAServiceStartsAfterThoseThatItCalls(t *testing.T) {
	const waits, doesNot = "shop-z", ""
	for _, c := range []struct{ a, z, want string }{
		{`environment: {SEARCH: "http://z/v1"}`, "", waits},
		{`environment: {QUEUE: "amqp://me:pw@z"}`, "", waits},
		{`environment: {S3_HOST: z}`, "", waits},
		{`environment: {S3_HOST: "z:9000"}`, "", waits},
		{`environment: {S3_HOST: store}`, "container_name: store", waits},
		{`command: [--peer, "z:80"]`, "", waits},
		{`volumes: ["./nginx.conf:/etc/nginx.conf"]`, "", waits},
		{`environment: {USER: z, URL: "https://z.example"}`, "", doesNot},
		{`environment: {S3_HOST: z}`, "depends_on: [a]", doesNot},
		{`environment: {S3_HOST: z}`, `environment: {CALLBACK: "http://a"}`, doesNot},
	} {
		file := "services:\n  a: {image: a, " + c.a + "}\n  z: {image: z, " + c.z + "}"
		p := load(t, input(t, files{"nginx.conf": "upstream app { server z:80; }", "compose.yaml": file}))
		a := p.Services[slices.IndexFunc(p.Services, func(s Service) bool { return s.Name == "a" })]
		equal(t, c.a+" "+c.z, strings.Join(a.App.Named(), " "), c.want)
	}
}

func TestServicesBecomeAppsInTheOrderOfTheirStart(t *testing.T) {
	in := input(t, shopFiles())
	modes := map[string]renderer.Mode{}
	for name, mode := range map[string]fs.FileMode{"/": fs.ModeDir | 0o755, "/a": fs.ModeDir | 0o750, "/a/b.ini": 0o640} {
		if err := os.Chmod(filepath.Join(in.Root, "app/config", name), mode); err != nil {
			t.Fatal(err)
		}
		modes[name] = renderer.Mode{FileMode: mode}
		if max(os.Getuid(), os.Getgid()) < 65534 { // a container has no higher IDs
			modes[name] = renderer.Mode{FileMode: mode, UID: os.Getuid(), GID: os.Getgid()}
		}
	}
	p := load(t, in)
	var names []string
	for _, s := range p.Services {
		names = append(names, s.App.Name)
	}
	equal(t, "order", names, []string{"shop-db-main", "shop-cron", "shop-migrate", "shop-web"})
	db := p.Services[0]
	cron := p.Services[1]
	migrate := p.Services[2]
	web := p.Services[3]
	equal(t, "image", db.App.Image, "docker.io/library/postgres:17")
	equal(t, "names", db.Aliases, []string{"db_main", "postgres"})
	equal(t, "check", db.App.Health.Exec.Command, []string{"/bin/sh", "-c", "pg_isready -U $USER"})
	equal(t, "deadline", db.Deadline.String(), "11m30s")
	equal(t, "ends", []string{db.Ends, cron.Ends, migrate.Ends, web.Ends}, []string{"", "", app.MustEnd, ""})
	equal(t, "arguments", web.App.Container.Args, []string{"serve", "--name", "my shop"})
	equal(t, "environment", web.App.Environment, files{"URL": "https://shop.example", "WORKERS": "4", "DEBUG": "true", "MOTD": "two\nlines\n"})
	equal(t, "ports", app.PortsTag(web.App.Ports), "127.0.0.1:8000:80,9000-9002:9000-9002/udp")
	equal(t, "upstreams", web.App.Named(), []string{"shop-db-main", "shop-migrate"})
	equal(t, "shared volume", []string{web.App.Volumes[0].Common.Name(), cron.App.Volumes[0].Common.Name()}, []string{"shop-media", "shop-media"})
	equal(t, "read-only", cron.App.Volumes[0].ReadOnly, true)
	equal(t, "folder", *web.App.Volumes[1].Common, renderer.CommonVolume{
		Owner: "shop", Key: "dir-config", Empty: true, Files: []renderer.File{{Path: "/a/b.ini", Content: "b", Secret: true}},
		Modes: modes,
	})
	equal(t, "file", web.App.Files, []renderer.File{{Path: "/etc/nginx.conf", Content: "a", Secret: true, ReadOnly: true}})
}

func TestFilesAsPeopleSaveThemGiveTheSameProject(t *testing.T) {
	wide := func(text string) string {
		var b strings.Builder
		for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
			b.Write([]byte{byte(unit), byte(unit >> 8)})
		}
		return b.String()
	}
	clean := load(t, input(t, shopFiles())).Digest
	for name, change := range map[string]func(string) string{
		"CRLF":             func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") },
		"byte order mark":  func(text string) string { return "\ufeff" + text },
		"UTF-16":           wide,
		"no last line end": func(text string) string { return strings.TrimSuffix(text, "\n") },
		"export, quotes":   strings.NewReplacer("TAG=1.2", `export TAG="1.2"`, "URL=https://shop.example", "URL='https://shop.example' # ours").Replace,
		"plain values":     strings.NewReplacer(`"4"`, "4", `"true"`, "true").Replace,
		"version":          strings.NewReplacer("services:", "version: '3.8'\nservices:").Replace,
	} {
		all := shopFiles()
		for _, file := range []string{"compose.yaml", ".env", "web.env"} {
			all[file] = change(all[file])
		}
		equal(t, name, load(t, input(t, all)).Digest, clean)
	}
}

func TestEachEditChangesTheDigest(t *testing.T) {
	clean := load(t, input(t, shopFiles())).Digest
	for file, content := range (files{".env": "TAG=1.3", "web.env": "URL=x", "nginx.conf": "\xff", "config/a/b.ini": "c", "config/new": ""}) {
		all := shopFiles()
		all[file] = content
		if load(t, input(t, all)).Digest == clean {
			t.Errorf("an edit of %s doesn't show", file)
		}
	}
}

func TestBadInputNamesFileLineAndCause(t *testing.T) {
	bomb := "a0: &a0 [x, x, x, x, x, x, x, x, x]\n"
	doubling, many := "A=xxxxxxxxxxxxxxxx\n"+strings.Repeat("A=$A$A\n", 60), "services:\n"
	for n := 1; n <= MaxServices+1; n++ {
		bomb += fmt.Sprintf("a%d: &a%d [%s]\n", n, n, strings.Repeat(fmt.Sprintf("*a%d, ", n-1), 9))
		many += fmt.Sprintf("  s%d: {image: nginx}\n", n)
	}
	with := func(all files, name, content string) files { all[name] = content; return all }
	for _, c := range []struct {
		files files
		want  string
	}{
		{files{"other.yaml": ""}, "the file app/compose.yaml does not exist"},
		{web("ports: [80", "user: a"), "app/compose.yaml:3: invalid YAML"},
		{files{"compose.yaml": "services:\n\tweb: {image: a}"}, "Line 2 is indented with a tab"},
		{files{"compose.yaml": "```yaml\nservices: {}\n```"}, "Line 1 has the backticks"},
		{files{"compose.yaml": "services:\n  web:\n    image:\u00a0a\n    user: b"}, "Line 3 has a non-breaking space"},
		{web("image: caddy"), `app/compose.yaml:4: the key "image" is already in line 3`},
		{web("user: a", "prots: []"), "app/compose.yaml:5: Compose has no key services.web.prots"},
		{web("user: caf\xe9"), "app/compose.yaml:4: the text is not UTF-8"},
		{web("user: ${WHO:?}"), "app/compose.yaml:4: error while interpolating services.web.user: required variable WHO"},
		{web("volumes:", "- ${DATA}/a:/a"), "app/compose.yaml:5: the variable DATA is not set"},
		{web("ports:", "- http:80"), "app/compose.yaml:5: invalid hostPort"},
		{web("env_file: a.env"), `app/compose.yaml:4: service "web": the file app/a.env does not exist`},
		{with(web(""), ".env", "A=1\nB=\"hunter2\nC=3\n"), "app/.env:2: unterminated quoted value. Write"},
		{with(web(""), ".env", doubling), "app/.env: the values of the variables exceed the limit"},
		{web("volumes: [./a.conf:/a.conf]"), "the file app/a.conf does not exist"},
		{web("volumes: [../../other:/a]"), "../other is outside the folder of the configuration"},
		{web("env_file: ../../a.env"), "../a.env is outside"},
		{files{"compose.yaml": "include: [../../a.yaml]"}, "app/compose.yaml:1: ../a.yaml is outside"},
		{files{"compose.yaml": "include: [oci://registry.example/a]"}, "is a remote file"},
		{web("extends: {file: ../../a.yaml, service: a}"), "app/compose.yaml:4: ../a.yaml is outside"},
		{web("depends_on: [web]"), "app/compose.yaml:2: dependency cycle detected: web -> web"},
		{web("volumes: [/var/run/docker.sock:/sock]"), `in this stack. To run the service without it, set overrides = { "web" = { ignore = ["/sock"] } }`},
		{web("volumes: [/var/lib/docker/volumes/:/v]"), "which Incus doesn't have"},
		{files{"compose.yaml": "services: {a: {image: a, depends_on: [b]}, b: {image: a, links: [c]}, c: {image: a, depends_on: [b]}}"}, "b -> c -> b"},
		{web("depends_on: [other]"), `depends on undefined service "other"`},
		{smb("//nas/a", "password=hunter2,,b"), "has a comma"},
		{with(smb("//nas/a", "pass=${P},uid=1"), ".env", "P=hunter2,b=c"), "has a comma"},
		{web("network_mode: host"), `app/compose.yaml:4: service "web": it needs an address of its own on your home network`},
		{files{"compose.yaml": "services:\n  web:\n    build: ."}, "--project-name shop --file app/compose.yaml build web\n  docker tag shop-web "},
		{web("gpus: all"), `devices = { gpu = { type = "gpu", mode = "0666" } }, config = { "nvidia.runtime" = "true"`},
		{web("devices: [amd.com/gpu=all]"), `devices = { gpu = { type = "gpu", mode = "0666" } } } }`},
		{web(`hostname: "a\nlxc.hook.start = x"`), "is not a host name"},
		{web(`networks: {default: {aliases: ["a,b"]}}`), "is not a host name"},
		{web(`sysctls: {a.b: "1\n2"}`), "is not a kernel setting"},
		{web("volumes: [./a:/a, ./a/b:/b]"), "the folder a/b is inside the folder a"},
		{web("volumes: [./a_b:/a, ./a-b:/b]"), "would both be the Incus volume shop-dir-a-b"},
		{files{"compose.yaml": "services:\n  a: {image: a, ports: ['80:80']}\n  b: {image: b, ports: ['80:81']}"}, `yaml:3: services "a" and "b" both publish`},
		{files{"compose.yaml": bomb}, "with its aliases expanded, the file exceeds the limit"},
		{files{"compose.yaml": "a: &a [*a]"}, "with its aliases expanded"},
		{files{"compose.yaml": many}, "exceeds the limit of 50 services"},
		{files{"compose.yaml": strings.Repeat("#", MaxFileSize+1)}, "is larger than the limit of 1 MiB"},
	} {
		if _, err := Load(t.Context(), input(t, c.files)); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v\nwant %s", err, c.want)
		}
	}
}

func TestALinkDoesNotLeadOutOfTheConfiguration(t *testing.T) {
	in := input(t, web("volumes: [./config:/config]"))
	if err := os.Symlink(t.TempDir(), filepath.Join(in.Root, "app", "config")); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(t.Context(), in); err == nil || !strings.Contains(err.Error(), "app/config is outside") {
		t.Errorf("got %v", err)
	}
}

func TestTheEnvironmentOfTheProcessIsNotRead(t *testing.T) {
	t.Setenv("TOKEN", "of the process")
	p := load(t, input(t, web("environment: [TOKEN, 'COPY=${TOKEN}', 'OTHER=${UNSET:+${UNSET}}']")))
	equal(t, "environment", p.Services[0].App.Environment, files{"COPY": "", "OTHER": ""})
	equal(t, "note", strings.Contains(notes(p), "so they are empty: TOKEN."), true)
}

func TestSecretsAreOnlyPlaceholders(t *testing.T) {
	in := input(t, web("environment: [KEY]", "command: serve --key ${KEY}"))
	in.Secrets = []string{"KEY"}
	a := load(t, in).Services[0].App
	a.Variables = files{"KEY": `a "b' $c`}
	equal(t, "arguments", a.Reveal(a.Container.Args...), []string{"serve", "--key", `a "b' $c`})
	for line, want := range (files{
		"user: ${KEY}": "user has a secret", "ports: ['${KEY}:80']": secretAdvice, "volumes: ['./${KEY}:/a']": "volumes has a secret",
		"environment: [A=b]": "no service uses the secret KEY",
	}) {
		in = input(t, web(line))
		in.Secrets = []string{"KEY"}
		if _, err := Load(t.Context(), in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", line, err, want)
		}
	}
}

func TestFurtherFilesIncludesProfilesAndOverrides(t *testing.T) {
	in := input(t, files{
		"compose.yaml": "include: [db/compose.yaml]\nservices:\n  web:\n    extends: {file: base/base.yaml, service: base}\n    network_mode: host\n" +
			"    depends_on: [agent]\n  agent: {build: .}\n  debug: {image: a, profiles: [debug]}\n  tool: {image: a, profiles: [tool]}\n",
		"ours.yaml":       "services: {web: {image: 'nginx:1.28', privileged: true}}",
		"base/base.yaml":  "services: {base: {image: nginx, volumes: ['./site:/site', '/var/run/docker.sock:/sock']}}",
		"db/compose.yaml": "services: {db: {image: 'postgres:${PG}', volumes: ['./data:/data']}}", "db/.env": "PG=17",
	})
	in.Files, in.Variables = append(in.Files, "app/ours.yaml"), files{"COMPOSE_PROFILES": "debug", "TYPO": "a"}
	in.Overrides = map[string]Override{"agent": {Skip: true}, "web": {Ignore: []string{"network_mode", "/sock"}}}
	p := load(t, in)
	var got []string
	for _, s := range p.Services {
		for got = append(got, s.Name+" "+s.App.Version); len(s.App.Volumes) > 0; s.App.Volumes = s.App.Volumes[1:] {
			got = append(got, s.App.Volumes[0].Name)
		}
	}
	equal(t, "services", got, []string{"db 17", "dir-db-data", "debug ", "web 1.28", "dir-base-site"})
	for _, want := range []string{"privileged of web", "no file uses the variable TYPO"} {
		equal(t, want, strings.Contains(notes(p), want), true)
	}
}

func TestTheGateFollowsFileAndImage(t *testing.T) {
	for _, c := range []struct {
		line  string
		image Image
		want  string
	}{
		{"healthcheck: {test: [CMD, ok]}", Image{HasHealthCheck: true}, "its health check passes"},
		{"ports: ['80:81']", Image{HasHealthCheck: true}, "the image's HEALTHCHECK passes"},
		{"ports: ['53:53/udp', '80:81']", Image{Port: 22}, "it listens on port 81"},
		{"user: a", Image{Port: 22}, "it listens on the image's port 22"},
		{"entrypoint: /cron.sh", Image{Port: 80}, "it keeps running"},
		{"healthcheck: {disable: true}", Image{HasHealthCheck: true}, "it keeps running"},
	} {
		_, gate := load(t, input(t, web("restart: always", c.line))).Services[0].WithImage(c.image)
		equal(t, c.line, gate.Text, c.want)
	}
}

func TestADatabaseMustAlsoListenUnlessItsPortIsChanged(t *testing.T) {
	for command, want := range map[string]int{"postgres -c fsync=on": 5432, "postgres -p 5433": 0} {
		p := load(t, input(t, files{"compose.yaml": "services: {db: {image: postgres, healthcheck: {test: pg_isready}, command: " + command + "}}"}))
		a, _ := p.Services[0].WithImage(Image{Port: 5432})
		equal(t, command, a.Health.Exec.Listens, want)
	}
}

func TestADatabaseWithACommandMustListenUnlessItIsAClient(t *testing.T) {
	for command, want := range map[string]string{
		"--character-set-server=utf8": "it listens on the image's port 3306", "mariadbd --skip-name-resolve": "it listens on the image's port 3306",
		"--port=3307": "it keeps running", "mariadb-dump -h db": "it keeps running, or ends with status 0",
	} {
		p := load(t, input(t, files{"compose.yaml": "services: {db: {image: mariadb, command: " + command + "}}"}))
		_, gate := p.Services[0].WithImage(Image{Port: 3306})
		equal(t, command, gate.Text, want)
	}
}

func TestVariablesOverrideDotEnvAlsoAsAnEnvFile(t *testing.T) {
	all := web("env_file: [.env, other.env]")
	all[".env"], all["other.env"] = "PASSWORD=postgres\nTZ=UTC\nKEPT=1", "LANG=C"
	in := input(t, all)
	in.Secrets, in.Variables = []string{"PASSWORD"}, files{"TZ": "CET", "LANG": "de", "UNUSED": "1"}
	p := load(t, in)
	equal(t, "environment", p.Services[0].App.Environment, files{"PASSWORD": renderer.SecretPlaceholder("PASSWORD"), "TZ": "CET", "KEPT": "1", "LANG": "C"})
	equal(t, notes(p), strings.Contains(notes(p), "other.env sets LANG itself"), true)
}

func TestEachVolumeOfTheImageIsKept(t *testing.T) {
	s := load(t, input(t, web("volumes: [./a:/a]", "tmpfs: /t"))).Services[0]
	a, _ := s.WithImage(Image{Volumes: []string{"/a/b", "/ab", "/t"}})
	equal(t, "volumes", slices.Collect(func(yield func(string) bool) {
		for _, v := range a.Volumes {
			yield(v.Common.Name() + " " + v.Path)
		}
	}), []string{"shop-dir-a /a", "shop-web-ab /ab"})
}

func TestANewMajorVersionOfADatabaseNeedsConsent(t *testing.T) {
	of := func(env ...string) Image {
		return ImageOf(&app.ImageConfig{Env: files{"PGDATA": "/data", env[0]: env[1]}})
	}
	for _, c := range []struct {
		from, to Image
		accepted string
		refused  bool
	}{
		{of("PG_MAJOR", "17"), of("PG_MAJOR", "17"), "", false},
		{of("PG_MAJOR", "17"), of("PG_MAJOR", "18"), "", true},
		{of("PG_MAJOR", "17"), of("PG_MAJOR", "18"), "17", true},
		{of("PG_MAJOR", "17"), of("PG_MAJOR", "18"), "18", false},
		{of("MARIADB_VERSION", "1:11.4.2+maria"), of("MARIADB_VERSION", "1:11.4.3+maria"), "", false},
		{of("MARIADB_VERSION", "1:11.4.2+maria"), of("MARIADB_VERSION", "1:11.8.3+maria"), "", true},
	} {
		equal(t, fmt.Sprint(c), c.from.CheckUpgrade("db", c.to, c.accepted) != nil, c.refused)
	}
}
