//go:build lab

package acceptance_test

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// gateFile defines a login for the routes of other services, with its hash from .env.
const gateFile = `services:
  gate:
    image: "example/service:${TAG}"
    restart: always
    environment: {STANDIN_FAILS: 1}
    networks: [edge]
    labels:
      - traefik.enable=true
      - traefik.http.middlewares.login.basicauth.users=${USERS}
      - traefik.http.routers.gate.priority=${PRIORITY:-1}
networks: {edge: {external: true}}
`

const usersHash = "$apr1$H6uskkkW$IgXLP6ewTrSuBkTrqE8wj/"

// In notesFile, /name is private. Without its router, the public one would serve it.
const notesFile = `services:
  notes:
    image: example/service:1
    restart: always
    networks: [edge]
    labels:
      - traefik.enable=true
      - traefik.http.routers.public.rule=Host("notes.home.test")
      - traefik.http.routers.admin.rule=Host("notes.home.test") && Path("/name")
      - traefik.http.routers.admin.middlewares=login@docker
networks: {edge: {external: true}}
`

// In diaryFile, version 1 stands for one with a login of its own, and later versions need that of the label.
const diaryFile = `services:
  diary:
    image: "example/service:%d"
    restart: always
    environment: {STANDIN_PAGE: 1}
    networks: [edge]
    labels: [traefik.enable=true, "traefik.http.routers.diary.middlewares=%s"]
networks: {edge: {external: true}}
`

const (
	notesURL = "http://notes.home.test:39280/name"
	diaryURL = "http://diary.home.test:39280/release"
)

// privatePages returns the number of private pages that a client without a password gets during a change, and the number of its requests.
func privatePages(t *testing.T, dial dialer, change func()) (private, sent int) {
	t.Helper()
	notes := load.StartVisitors(t.Context(), toLoopback(dial), notesURL)
	diary := load.StartVisitors(t.Context(), toLoopback(dial), diaryURL)
	change()
	time.Sleep(5 * time.Second)

	ofNotes, ofDiary := notes.Stop(), diary.Stop()
	return ofNotes.Sent - ofNotes.Failed + ofDiary.Bodies["2"] + ofDiary.Bodies["3"], ofNotes.Sent + ofDiary.Sent
}

func TestOfficialDockerSocketServesNoRouteWithoutItsLogin(t *testing.T) {
	s, engine := privateStage(t), docker.Start(t, "example/service", "library/traefik")
	run := s.cli()
	setGate := func(tag, priority int) {
		run.file("gate/.env", fmt.Sprintf("USERS='test:%s'\nTAG=%d\nPRIORITY=%d", usersHash, tag, priority))
	}
	setDiary := func(version int, middleware string) {
		run.file("diary/compose.yaml", fmt.Sprintf(diaryFile, version, middleware))
	}
	run.file("door/compose.yaml", doorFile)
	run.file("door/dynamic/routes.yml", "http: {middlewares: {none: {compress: {}}}}")
	run.file("gate/compose.yaml", gateFile)
	run.file("notes/compose.yaml", notesFile)
	setGate(1, 1)
	setDiary(1, "none@file")

	compose := func(name string, arguments ...string) {
		if _, err := engine.Compose(t.Context(), filepath.Join(run.w.Dir, name), arguments...); err != nil {
			t.Fatal(err)
		}
	}
	up := func(name string) { compose(name, "up", "--detach", "--pull", "never", "--timeout", "1") }
	if _, err := engine.Run(t.Context(), "docker", "network", "create", "edge"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"gate", "notes", "diary", "door"} {
		up(name)
	}

	home := s.provider() + socketResource + stack("door", withSocket) + stack("notes") + stack("diary")
	gate := func(more ...string) string { return home + stack("gate", append(more, listing.ShareLine)...) }
	run.apply(gate())
	run.settled()
	here := new(net.Dialer).DialContext
	answers(t, toLoopback(here), "http://test:test@notes.home.test:39280/name", "notes-notes")
	answers(t, toLoopback(here), diaryURL, "1")
	says(t, run.fails(home+stack("gate")), "service gate has a secret in the label", listing.ShareLine)

	// fault lets Docker and then the provider act on the files. If staysSafe is false, Docker has no login either afterwards.
	fault := func(name string, staysSafe bool, inDocker, withProvider func()) {
		t.Helper()
		ofDocker, _ := privatePages(t, engine.Dial, inDocker)
		ours, sent := privatePages(t, here, withProvider)
		t.Logf("%s: %d private pages in %d requests, and %d in Docker", name, ours, sent, ofDocker)
		if (staysSafe || ofDocker == 0) && ours > 0 {
			t.Errorf("%s: a client without a password has got private pages", name)
		}
	}
	apply := func() { run.apply(gate()) }

	setDiary(3, "login@docker")
	fault("a new login with a version that is rolled back", true, func() {}, func() { run.rollsBack(gate(), "500") })
	answers(t, toLoopback(here), diaryURL, "1")
	setDiary(2, "login@docker")
	fault("a new login with a new version", true, func() { up("diary") }, apply)
	answers(t, toLoopback(here), "http://test:test@diary.home.test:39280/release", "2")

	setGate(2, 1)
	fault("an update of the login's service", true, func() { up("gate") }, apply)
	setGate(2, 2)
	fault("a label of the login's service", true, func() { up("gate") }, apply)
	setGate(3, 3)
	fault("a rollback of the login's service", true, func() {}, func() { run.rollsBack(gate(), "the migration failed") })

	setGate(1, 2)
	fault("a new agent during an update", true, func() { up("gate") }, func() {
		restarted := make(chan struct{})
		go func() {
			defer close(restarted)
			for strings.Contains(s.incus("list", "gate-", "--format", "csv", "--columns", "s"), "RUNNING") {
				time.Sleep(50 * time.Millisecond)
			}
			s.incus("restart", "--force", "docker-socket-home")
		}()
		apply()
		<-restarted
	})

	fault("a stop of the login's service", false, func() { compose("gate", "stop", "--timeout", "1") }, func() { run.apply(gate("running = false")) })
	up("gate")
	apply()
	time.Sleep(5 * time.Second)
	fault("the removal of the login's service", false, func() { compose("gate", "down", "--timeout", "1") }, func() { run.apply(home) })

	for _, text := range []string{run.planned(), mustShell(t, "cat "+run.w.Dir+"/terraform.tfstate*")} {
		if strings.Contains(text, "IgXLP6ew") {
			t.Error("a plan or the state has the hash")
		}
	}
	run.destroy()
}
