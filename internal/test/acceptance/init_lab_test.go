//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

// movers are applications of the trial, with edits that give them the mounts of a home. PostgreSQL has its data in an anonymous volume.
var movers = []struct {
	realApplication
	file  string
	edits []string
}{
	{realApplication{name: "miniflux", from: "2.2.6", client: minifluxClient}, "compose.yaml", []string{
		"{db: }", "{db: , unused: , notes: }", "[db:/var/lib/postgresql/data]", "[db:/var/lib/postgresql, unused:/unused, notes:/notes]",
	}},
	{realApplication{name: "node-red", from: "4.0.9", client: nodeREDClient}, "node-red.yaml", []string{"[data:/data]", "[./data:/data, ./media:/media]"}},
	{realApplication{name: "radicale", from: "3.5.3", client: radicaleClient}, "docker-compose.yml", []string{
		"[data:/var/lib/radicale]", `["${DATA}:/var/lib/radicale", "../node-red/media:/media:ro"]`,
	}},
}

func TestOfficialInitMovesAHomeWithItsData(t *testing.T) {
	s, home := newStage(t), serverFolder(t)
	engine := docker.Start(t, "library/postgres:17.6", "miniflux/miniflux:2.2.6", "nodered/node-red:4.0.9", "kozea/radicale:3.5.3")
	there := func(script string, options ...string) string {
		t.Helper()
		out, err := engine.Run(t.Context(), append(options, "sh", "-ec", "cd "+home+"\n"+script)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	run := s.cli()
	run.w.Env = []string{"HOMELABOPS_ADDRESS=unix://" + s.Socket(), "HOMELABOPS_PROJECT=" + s.project}

	mustShell(t, "cp ../../../bin/test/terraform-provider-homelabops "+home+"/homelabops; cd "+home+
		"; chmod 755 .; mkdir miniflux node-red radicale; mkdir -m 777 node-red/data node-red/media 'my calendars' terraform")
	there("docker tag kozea/radicale:3.5.3 ghcr.io/kozea/radicale:3.5.3")
	var trials []*trial
	for n, m := range movers {
		r := &trial{realApplication: m.realApplication, stage: s, host: fmt.Sprint("127.0.8.", n+1)}
		r.writeProject(home, m.file, m.edits)
		there("cd " + m.name + "; docker compose --file " + m.file + " up --detach --pull never")
		r.fillInDocker(engine)
		trials = append(trials, r)
	}
	there("docker exec miniflux-db-1 sh -c 'echo note >/notes/note'; docker stop $(docker ps --quiet)")

	there("cd terraform; HOME=$PWD ../homelabops init "+home+" >main.tf", "--setuid", "65534")
	printed := mustShell(t, "cat "+home+"/terraform/main.tf")
	t.Log(printed)
	if strings.Contains(printed, trialPassword) || strings.Count(printed, "TODO") != 2 {
		t.Error("the configuration has a password, or leaves more to the user than the repository and the shared folder")
	}
	run.file("terraform.tfvars", fmt.Sprintf("backup_repository = %q\nbackup_password = \"not-a-real-secret\"\n", serverFolder(t)))
	says(t, run.applies(printed), "my calendars is the new volume", "./data is the new volume")

	for _, r := range trials {
		r.version = r.client.version(r)
		r.addRecord()
		t.Logf("%s has its %d records from Docker, and a new one", r.name, len(r.records)-1)
	}
	s.prints("miniflux-db", "cat /notes/note", "note")
	s.inside("node-red-app", "echo shared >/media/film")
	s.prints("radicale-app", "cat /media/film", "shared")
	run.settled()
	run.destroy()
}

func (r *trial) writeProject(home, file string, edits []string) {
	text, err := os.ReadFile(filepath.Join("testdata/trial", r.name, "compose.yaml"))
	if err != nil {
		r.t.Fatal(err)
	}

	for name, content := range map[string]string{
		file:   strings.NewReplacer(append(edits, trialPassword, "$PASSWORD")...).Replace(string(text)),
		".env": fmt.Sprintf("TAG=%s\nLISTEN=%s\nDATA=%s/my calendars\nPASSWORD=%s\n", r.from, r.host, home, trialPassword),
	} {
		if err := os.WriteFile(filepath.Join(home, r.name, name), []byte(content), 0o644); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *trial) fillInDocker(engine *docker.Docker) {
	r.dial = func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = engine.InNetwork(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	defer func() { r.dial = nil }()

	soon(r.t, r.name+" answers", func() error { return engine.InNetwork(func() error { return knock("tcp " + r.host + ":8080") }) })
	if r.client.install != nil {
		r.client.install(r)
	}
	r.records = []string{"Record1", "Record2", "Record3"}
	for _, record := range r.records {
		r.client.write(r, record)
	}
}
