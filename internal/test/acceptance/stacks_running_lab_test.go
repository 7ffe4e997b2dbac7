//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func commandGuide(t *testing.T) (guide, check string) {
	text, err := os.ReadFile("../../../templates/guides/stack-commands.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(text), regexp.MustCompile("(?s)```terraform\n(.*?)```").FindStringSubmatch(string(text))[1]
}

// planned returns the output of a plan.
func (c *cli) planned() string {
	out, err := c.w.Plan(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	return out.Text
}

func TestOfficialCommandsOfTheStackGuide(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	guide, check := commandGuide(t)
	run.file("notes.txt", "notes")
	run.file("shop/compose.yaml", `services:
  web:
    image: probe
    user: app
    working_dir: /srv
    environment: {FIRST: echo hello; starts, TWO: "a\nb"}
    healthcheck: {test: test ! -e /tmp/broken}
  bare: {image: "traefik/whoami:v1.10.3", healthcheck: {disable: true}}
`)
	run.apply(s.provider() + stack("shop"))
	s.awaitReady("shop-web")
	wants := []string{"healthy", "hello", "uid=1000(app) gid=1000(app) groups=1000(app),2000(media)", "uid=0", "DRY=1", "", "", ""}
	commands := regexp.MustCompile("\\| `((?:incus|homelabops) .*)` \\|").FindAllStringSubmatch(guide, -1)
	if len(commands) != len(wants) {
		t.Fatalf("the guide has the commands %q", commands)
	}
	user := s.shellIn(run)
	for n, command := range commands {
		out := user.types(0, command[1])
		for try := 0; try < 3 && out == "" && wants[n] != ""; try++ { // see prints
			out = user.types(0, command[1])
		}
		if outputHas(t, out, wants[n]); wants[n] == "hello" && !strings.Contains(s.shows("shop-web", "/.launcher logs"), "hello") {
			t.Error("the log can't be read twice")
		}
	}
	if copied, err := os.ReadFile(run.w.Dir + "/copy.txt"); string(copied) != "notes" {
		t.Errorf("the copy has %q (%v)", copied, err)
	}
	s.prints("shop-web", `until [ -e /dev/shm/seen ]; do sleep 0.1; done; /.launcher exec sh -c 'wc -l </tmp/starts; pwd; echo "$TWO"'`, "2\n/srv\na\nb")
	s.incus("exec", "shop-bare", "--", "/.launcher", "exec", "/whoami", "-help") // the image has no shell

	run.write(s.provider() + stack("shop") + check)
	if out := run.planned(); strings.Contains(out, "Warning: Check") {
		t.Errorf("the check fails for a healthy stack:\n%s", out)
	}
	s.inside("shop-web", "touch /tmp/broken")
	s.incus("delete", "--force", "shop-bare")
	outputHas(t, run.planned(), "bare is missing, web is unhealthy")
	run.destroy()
}

// TestOfficialCrashingServicesRunAgain lets programs exit at once for three minutes, as when a share is late. Before that, it kills them.
func TestOfficialCrashingServicesRunAgain(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	_, check := commandGuide(t)
	run.file("shop/compose.yaml", `x-late: &late {image: probe, volumes: [share:/share], environment: {FIRST: "[ ! -e /share/late ] || exit 1; ${MORE:-}"}}
services:
  always: {<<: *late, restart: unless-stopped, read_only: true, user: app}
  failure: {<<: *late, restart: on-failure}
  share: {image: probe, volumes: [share:/share]}
  worker: {image: probe, deploy: {replicas: 2}}
  quick: {<<: *late, restart: on-failure, environment: {FIRST: "echo quick >>/share/ends; exit 0"}}
  job: {<<: *late, user: app, cap_drop: [ALL], environment: {FIRST: "until [ -e /share/done ]; do sleep 1; done; echo job >>/share/ends; exit 0"}}
volumes: {share: }
`)
	run.apply(s.provider() + stack("shop") + check)
	for _, name := range []string{"shop-always", "shop-worker-0", "shop-failure", "shop-job"} {
		before := s.instance(name)
		if before.State.Pid <= 0 || syscall.Kill(int(before.State.Pid), syscall.SIGKILL) != nil {
			t.Fatalf("could not kill process %d of %s", before.State.Pid, name)
		}
		s.startsAgain(before)
	}
	s.inside("shop-share", "chmod 666 /share/ends; chmod 755 /share; sleep 30; touch /share/done") // longer than the hook looks for its lock
	await(t, "the job has ended", func() bool { return s.stateOf("shop-job") == "STOPPED" })
	outputHas(t, run.planned(), "0 to change")

	s.inside("shop-share", "touch /share/late")
	over := time.After(3 * time.Minute)
	s.incus("restart", "shop-always", "shop-failure")
	for said := ""; !words("always is restarting, failure is restarting").MatchString(said); said = run.planned() {
		select {
		case <-over:
			t.Fatalf("the check doesn't tell of the restarts:\n%s", said)
		case <-time.After(13 * time.Second):
		}
	}
	<-over
	s.inside("shop-share", "rm /share/late")
	s.prints("shop-share", "cat /share/ends", "quick\njob")
	answer := func() {
		t.Helper()
		for _, name := range []string{"always", "failure"} {
			s.prints("shop-share", "until timeout 2 wget -q -O - "+name+":8080 2>/dev/null; do sleep 1; done", "answer")
		}
	}
	answer()
	run.rollsBack(s.provider()+stack("shop", `variables = { MORE = "echo broken; exit 1" }`), "broken")
	answer()
	run.destroy()
}

// TestOfficialPortOfACrashingServiceIsFreed closes a port while Incus restarts its instance. A relay that remained would block the port.
func TestOfficialPortOfACrashingServiceIsFreed(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", `services:
  web:
    image: probe
    restart: always
    ports: ["39714:8080"]
    volumes: [/data]
    healthcheck: {test: pidof httpd}
    environment: {RELEASE: "${RELEASE}", FIRST: "[ ! -e /crashes ] || { sleep 2; exit 1; }"}
`)
	shop := func(release int) string {
		return s.provider() + stack("shop", fmt.Sprintf("variables = { RELEASE = %d }", release))
	}
	run.apply(shop(0))

	for release := 1; release <= 3; release++ {
		s.inside("shop-web", "touch /crashes")
		_ = s.exec(t.Context(), "shop-web", "kill 1") // the command may die with the container
		run.apply(shop(release))
		if err := knock("tcp 127.0.0.1:39714"); err != nil {
			t.Fatalf("release %d: %v", release, err)
		}
	}
	run.destroy()
}

func TestOfficialFailedStackKeepsItsImageAndOnRequestItsInstances(t *testing.T) {
	s := newStageOn(t, lab.AttachAlone(t)) // other tests would use or delete the image
	run := s.cli()
	run.file("shop/compose.yaml", `services: {web: {image: "probe:declared", volumes: [/data], healthcheck: {test: pidof httpd}, environment: [FIRST]}}`)
	const broken = `variables = { FIRST = "echo FATAL: no key; seq 99; exit 1" }`
	outputHas(t, run.fails(s.provider()+stack("shop", broken, `on_failure = "keep"`)), "kept for debugging")
	image := strings.TrimSpace(s.incus("config", "get", "shop-web", "volatile.base_image"))
	outputHas(t, run.fails(s.provider()+stack("shop", broken)), "Error: Main process exited", "FATAL: no key", `on_failure = "keep"`)
	if err := s.has(); err != nil {
		t.Error(err)
	}
	s.incus("image", "alias", "create", "kept", image)
	defer s.incus("image", "alias", "delete", "kept")
	run.apply(s.provider() + stack("shop"))
	if got := holdImage(t, s.Lab, "library/probe:declared", "again"); got != image {
		t.Errorf("a pull of an image with an alias returns %s, want %s", got, image)
	}
	run.destroy()
}

// The service web exits unless it reaches store at once, and gets no second start.
func TestOfficialServiceWaitsUntilItsDependencyWithoutACheckListens(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", `services:
  store: {image: probe, restart: always, volumes: [/data], environment: {FIRST: sleep 3}}
  web: {image: probe, depends_on: [store], environment: {FIRST: "get store || exit 1; ${MORE}"}, healthcheck: {test: pidof httpd}}
`)
	config := func(more string) string {
		return s.provider() + strings.Replace(stack("shop", `variables = { MORE = "`+more+`" }`), `min_healthy_time = "1s", `, "", 1)
	}
	run.apply(config("true"))
	outputHas(t, run.fails(config("echo reached; exit 1")), "Error: Rolled back", "answer reached")
	run.destroy()
}
