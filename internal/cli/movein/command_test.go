package movein

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

type files = map[string]string

// writeHome writes files into a new folder. "/HOME" in their content is replaced with the path of that folder.
func writeHome(t *testing.T, all files) string {
	t.Helper()
	home := filepath.Join(realPath(t.TempDir()), "srv")
	for name, content := range all {
		file := filepath.Join(home, name)
		content = strings.ReplaceAll(content, "/HOME", home)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return home
}

// prints checks that the generated configuration is valid and contains each text. A text that begins with "!" must be absent instead.
func prints(t *testing.T, home, root string, containers []container, texts ...string) {
	t.Helper()
	m := machine{configFolder: root, user: user.User{HomeDir: home + "/me"}, networkInterface: "enp3s0", containers: containers}
	m.envFiles, _ = filepath.Glob(filepath.Join(home, "option.env")) // as if it were given with --env-file
	c, err := buildConfiguration(t.Context(), home, m)
	if err != nil {
		t.Fatal(err)
	}
	if _, diags := hclsyntax.ParseConfig([]byte(c.String()), "main.tf", hcl.InitialPos); diags.HasErrors() {
		t.Error(diags)
	}

	printed := strings.Join(strings.Fields(strings.ReplaceAll(c.String(), home, "/HOME")+c.summary()), " ")
	for _, text := range texts {
		if part, lacks := strings.CutPrefix(text, "!"); strings.Contains(printed, part) == lacks {
			t.Errorf("want %s", text)
		}
	}
	if t.Failed() {
		t.Log(c.String(), c.summary())
	}
}

func service(keys string) string { return "services: {web: {image: x, " + keys + "}}\n" }

// manyKeys returns a mapping that takes a minute to decode.
func manyKeys(indentation string) string {
	var text strings.Builder
	for n := range 60_000 {
		fmt.Fprintf(&text, "%sk%d: a\n", indentation, n)
	}
	return text.String()
}

var homes = map[string]struct {
	files files
	want  []string
}{
	"data": {
		files{
			"wiki/compose.yaml": service(`volumes: [db:/a, ./files:/b, "/HOME/my state:/c", /d, ./new:/e, old:/f, ~/.config:/config]`) +
				"volumes: {db: , old: {external: true}}",
			"wiki/files/a": "", "my state/a.sqlite3": "", "me/.config/a": "",
			"My_Blog/compose.yaml": service("volumes: [db:/a, /var/lib/docker/volumes/site/_data:/b]") + "volumes: {db: }",
		},
		[]string{
			"required_providers", `db = { import_from = "docker" }`, `"./files" = { import_from = "/HOME/wiki/files" }`, `adopt_folders = ["/HOME/my state"]`,
			"web:/d is an anonymous volume", "./new doesn't exist on this machine, so it starts empty", `old = { import_from = "docker" }`,
			`"~/.config" = { import_from = "/HOME/me/.config" }`, `"my-blog"`, `/volumes/my_blog_db/_data"`, `/volumes/site/_data"]`, "Stacks: 2.",
		},
	},
	"shared and nested folders": {
		files{
			"a.yaml": service("volumes: [./media:/a, ./x:/x, ./x/y:/y]"), "b/compose.yaml": service("volumes: [../media:/a:ro]"), "media/a": "", "x/y/a": "",
		},
		[]string{"stack b mounts /HOME/media", `"/HOME/media:/a:ro"`, `adopt_folders = ["/HOME/x"]`, "!import_from =", "Stacks: 2."},
	},
	"shared volume": {
		files{
			"a/compose.yaml": service("volumes: [certs:/a]") + "volumes: {certs: }",
			"b/compose.yaml": service("volumes: [a_certs:/a:ro]") + "volumes: {a_certs: {external: true}}",
		},
		[]string{"volume certs stays in Docker's folder", "create_host_path = false", "!import_from =", "Stacks: 2."},
	},
	"files of any name": {
		files{
			"sonarr/sonarr.yaml": service("extends: {file: ../base.yaml, service: web}"), "base.yaml": service(""), "settings.yaml": "services: {a: {url: b}}",
			"docker-compose-hs.yml": "include: [parts/compose.yaml]", "parts/compose.yaml": service(""), "docker-compose-dns.yml": service(""),
			"nas/.env": "COMPOSE_FILE=a.yml:b/compose.yml", "nas/a.yml": service(""), "nas/b/compose.yml": service(""),
			"c/compose.yml": service("volumes: [./data:/a]"), "c/compose.override.yml": service(""), "c/compose.dev.yml": service(""),
			"c/data/compose.yml": service(""),
		},
		[]string{
			`"sonarr"`, `"hs"`, `"dns"`, `"/HOME/nas/a.yml", "/HOME/nas/b/compose.yml"`, `"/HOME/c/compose.override.yml"`,
			"compose.dev.yml is left out", "data/compose.yml is left out", "in a folder above these files", "Projects: 5. Stacks: 4.",
		},
	},
	"env files": {
		files{
			".env": "DATA=/tank\nPASSWORD=hunter2!", "a/compose.yaml": service(`volumes: ["${DATA:?}/a:/config", "${HOME}/a:/a"]`),
			"b/compose.yaml": service("env_file: ../all.env"), "all.env": "TOKEN=hunter2!", "c/compose.yaml": service(`user: "${PASSWORD}"`),
			"d/compose.yaml": service(`ports: ["${PASSWORD}:80"], volumes: [./d:/d]`), "e/compose.yaml": service(`volumes: ["/x/${PASSWORD}:/config"]`),
		},
		[]string{
			`env_files = ["/HOME/.env"]`, `"/tank/a"`, `HOME = "/HOME/me"`, `env_files = ["/HOME/all.env"]`, "!hunter2", `user is "${PASSWORD}"`,
			"Not taken along: ./d:/d", "Stacks: 2.",
		},
	},
	"the option --env-file": {
		files{
			"option.env": "DATA=/tank\nNAME=shared", "a/compose.yaml": service(`volumes: ["${DATA:?}/${NAME}:/config"]`),
			"b/compose.yaml": service(`volumes: ["${DATA:?}/${NAME}:/config"]`), "b/.env": "NAME=own",
			"c/compose.yaml": service(`volumes: ["${OTHER}:/config"]`),
		},
		[]string{
			`env_files = ["/HOME/option.env"] adopt_folders = ["/tank/shared"]`, `"/HOME/option.env", "/HOME/b/.env"`, `adopt_folders = ["/tank/own"]`,
			"again with --env-file", "Stacks: 2.",
		},
	},
	"services": {
		files{
			"door/compose.yaml": `services: {traefik: {image: "traefik:3", volumes: [/run/docker.sock:/sock]}, updater: {image: containrrr/watchtower}}`,
			"dns/compose.yaml":  service(`ports: ["192.168.1.10:53:53"], labels: [traefik.enable=true], privileged: true`),
			"home/compose.yaml": service("network_mode: host"), "own/compose.yaml": service("build: ."), "top/compose.yaml": service("pid: host"),
			"more/compose.yaml": `services: {a: {image: x, ports: ["53:53"]}, b: {image: x, profiles: [extra], volumes: [./b:/b]}}`,
			"ui/compose.yaml":   "services: {ui: {image: portainer/portainer-ce}}",
		},
		[]string{
			`overrides = { updater = { skip = true } }`, "privileged of web", `parent = "enp3s0"`, "REFUSED: service web has build",
			"docker push registry.example.net/own-web:1",
			`# resource "homelabops_stack" "top"`, "Stack dns also publishes tcp port 53",
			"left out with its data (./b)", "Projects: 7. Stacks: 4. Marked REFUSED: 2.",
		},
	},
	"Docker's socket": {
		files{
			"door/compose.yaml": `services: {proxy: {image: tecnativa/docker-socket-proxy, volumes: ["/run/docker.sock:/sock:ro"]},
				traefik: {image: traefik, environment: [DOCKER_HOST=tcp://proxy:2375]}}`,
			"cloud/compose.yaml": "services: {aio: {image: nextcloud/all-in-one, volumes: [/var/run/docker.sock:/sock]}}",
			"git/compose.yaml":   "services: {git: {image: gitea/gitea}, ci: {image: gitea/act_runner, environment: [DOCKER_HOST=tcp://proxy:2375]}}",
			"wiki/compose.yaml":  service(`labels: ["traefik.http.middlewares.a.basicauth.users=${PASSWORD}"]`), "wiki/.env": "PASSWORD=hunter2!",
			"ai/compose.yaml": service("deploy: {resources: {reservations: {devices: [{driver: nvidia, capabilities: [gpu]}]}}}"),
		},
		[]string{
			`resource "homelabops_docker_socket" "home"`, "docker_socket = homelabops_docker_socket.home.id backup", "Service traefik has DOCKER_HOST",
			"REFUSED: service aio creates containers", "REFUSED: service ci creates containers", "Service web has a secret in the label",
			"share_secret_labels = true", "!hunter2",
			`gpu = { mode = "0666", type = "gpu" }`, `"nvidia.runtime" = "true"`, "Projects: 5. Stacks: 3. Marked REFUSED: 2.",
		},
	},
	"a backup program that reads all folders": {
		files{
			"backup/compose.yaml": service("volumes: [/HOME/appdata:/source:ro]"), "appdata/a/a.db": "", "appdata/b/a.db": "",
			"a/compose.yaml": service("volumes: [/HOME/appdata/a:/config]"), "b/compose.yaml": service("volumes: [/HOME/appdata/b:/config]"),
		},
		[]string{
			"service web of stack backup reads /HOME/appdata, and WILL SEE OUTDATED FILES", "into volumes: a, b.",
			`adopt_folders = ["/HOME/appdata/a"]`, `adopt_folders = ["/HOME/appdata/b"]`, "! folders =",
		},
	},
	"a decision for each folder": {
		files{
			"a/compose.yaml": service(`volumes: [/tank/films:/movies, /tank/films/new:/watch, "/tank/music:/music:ro", /tank/tls/acme.json:/acme.json]`),
			"b/compose.yaml": service("volumes: [/tank/films:/movies, /tank/Consume:/consume, /etc/localtime:/etc/localtime, nas:/nas]") +
				`volumes: {nas: {driver_opts: {type: nfs, o: addr=nas, device: ":/photos"}}}`,
		},
		[]string{
			`resource "homelabops_backup" "home"`, "to = homelabops_backup.home.id", `folders = ["/tank/films", "/tank/tls"]`,
			`exclude = ["/tank/Consume"] folders = ["/tank/films", "nas:/photos"]`, "Stacks: 2.",
		},
	},
	"files that are no project": {
		files{
			"compose.yaml": "include: [parts/a.yaml]", "parts/a.yaml": service(""), "parts/b.yaml": service(""), "blog/compose.yaml": service(""),
			"app/words.yaml": manyKeys(""), "app/more.yaml": "services:\n" + manyKeys(" "),
			"pay/compose.yaml":  service(`environment: {DB_PASSWORD: "abc${def"}`),
			"mail/compose.yaml": service("env_file: a.env"), "mail/a.env": "DB_PASSWORD=abc${def",
		},
		[]string{"parts/b.yaml is left out", "Write $$ for a dollar sign", "!abc$", "Projects: 4. Stacks: 2."},
	},
	"odd names": {
		files{
			"1 ${a} \"%{b}/compose.yaml": service("volumes: [./media:/media]"), "a\n}\x1b[2J/compose.yaml": service(""),
			"cafe\u0301/compose.yaml": service(""), "broken/compose.yaml": "services: [", "a_b/compose.yaml": service("command: $COMPOSE_PROJECT_NAME"),
		},
		[]string{`"stack-1ab"`, `/1 $${a} \"%%{b}/compose.yaml"`, "!\x1b", "composed form", "invalid YAML", "from a_b to a-b", "Stacks: 2."},
	},
}

func TestWhatIsPrintedForAHome(t *testing.T) {
	for name, c := range homes {
		t.Run(name, func(t *testing.T) { prints(t, writeHome(t, c.files), t.TempDir(), nil, c.want...) })
	}

	home := writeHome(t, homes["files of any name"].files)
	prints(t, home, home, nil, `["${path.module}/sonarr/sonarr.yaml"]`, "Stacks: 5.")
}

func TestDockerTellsWhatTheFilesDoNot(t *testing.T) {
	home := writeHome(t, files{
		"a/compose.yaml": service("profiles: [all], volumes: [db:/db, ./seen:/seen]") + "volumes: {db: }", "a/compose.prod.yaml": service(""), "a/seen/a": "",
		"b/compose.yaml": service(`volumes: ["${DATA:-./data}:/data"]`),
	})
	started := func(project, files string, mounts ...dockerMount) container {
		c := container{ID: project, Mounts: mounts}
		c.Config.Labels = map[string]string{composeLabel + "project": project, composeLabel + "service": "web", composeLabel + "project.config_files": files}
		return c
	}

	prints(t, home, home, []container{
		started("shop", home+"/a/compose.yaml,"+home+"/a/compose.prod.yaml",
			dockerMount{"volume", "/tank/shop_db/_data", "/db", true}, dockerMount{"volume", "/tank/4f1c/_data", "/db/inner", true}),
		started("b", home+"/b/compose.yaml", dockerMount{"bind", "/tank/b", "/data", true}, dockerMount{"bind", "/tank/gone", "/gone", true}),
		started("backup", "/elsewhere/compose.yaml", dockerMount{"bind", home + "/a/seen", "/source", false}),
	}, `name = "shop"`, `compose.prod.yaml"`, `COMPOSE_PROFILES = "all"`, `db = { import_from = "/tank/shop_db/_data" }`,
		`"web:/db/inner" = { import_from = "/tank/4f1c/_data" }`, "backup in Docker mounts /HOME/a/seen", "has /tank/b at /data",
		"has /tank/gone at /gone", "Docker also has backup", "Projects: 2. Stacks: 1.")
}

func TestTheCommandPrintsAllOrOneLine(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // without Docker
	const examples = "../../../examples/stacks"
	run := func(ctx context.Context, folder string, out io.Writer, options ...string) error {
		cmd := Command()
		cmd.SilenceUsage = true
		cmd.SetArgs(append(options, folder))
		cmd.SetOut(out)
		cmd.SetErr(io.Discard)
		return cmd.ExecuteContext(ctx)
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	_, closed := io.Pipe()
	_ = closed.Close()

	var out strings.Builder
	for want, err := range map[string]error{
		"no such file":          run(t.Context(), "no\nne", &out),
		"not a directory":       run(t.Context(), "command.go", &out),
		"no Compose project":    run(t.Context(), t.TempDir(), &out),
		`--env-file is "a.env"`: run(t.Context(), examples, &out, "--env-file", "a.env"),
		"canceled":              run(interrupted, examples, &out),
		"closed pipe":           run(t.Context(), examples, closed),
	} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") || out.Len() > 0 {
			t.Errorf("got %v, want %s. It has printed %q", err, want, &out)
		}
	}

	err := run(t.Context(), examples, &out)
	if err != nil || strings.Contains(out.String(), "REFUSED") || !strings.Contains(out.String(), "there is no command docker") {
		t.Errorf("the examples: %v\n%s", err, &out)
	}
}
