package stacks_test

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/dockerapi"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// socketClient runs the agent of a socket, and asks it.
type socketClient struct {
	*TestResource
	agent *dockerapi.Agent
	url   string
}

// addSocket returns the diagnostics of the plan as text.
func addSocket(w *World) (*socketClient, string) {
	w.T.Helper()
	w.NewOffsite(backuptest.NewRepository()) // for the image and the HTTPS API
	c := &socketClient{TestResource: w.DockerSocket()}
	planned := c.Plan(Values{"name": "home"})
	w.MustNot("apply", c.CarryOut(planned))
	c.MustBeSettled(Values{"name": "home"})

	var settings backup.Settings
	w.Must(json.Unmarshal([]byte(w.ConfigOf("docker-socket-home")[app.KeyDockerSocket]), &settings))
	client, err := incus.New(incus.Config{Transport: w.Incus.Transport(), Project: settings.Project})
	w.Must(err)
	c.agent = dockerapi.New(settings, client, w.Clock, log.New(io.Discard, "", 0))

	listener := httptest.NewUnstartedServer(nil).Listener
	c.url = "http://" + listener.Addr().String()
	go func() { _ = c.agent.Serve(w.T.Context(), listener) }()
	w.Must(c.agent.Poll(w.T.Context()))

	exec := w.Incus.OnExec
	w.Incus.OnExec = func(ctx context.Context, command incustest.Command) (incus.ExecResult, error) {
		if len(command.Command) < 2 || command.Command[1] != listing.CheckClosed {
			return exec(ctx, command)
		}
		_ = c.agent.Poll(ctx) // the check fails without it
		return incus.ExecResult{}, c.agent.CheckClosed(ctx, command.Command[2:], func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
		})
	}
	return c, Texts(planned.Diagnostics)
}

func (c *socketClient) get(path string) string {
	c.T.Helper()
	request, err := http.NewRequestWithContext(c.T.Context(), http.MethodGet, c.url+path, http.NoBody)
	c.Must(err)
	answer, err := http.DefaultClient.Do(request)
	c.Must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	c.Must(err)
	return string(text)
}

// lists surveys, and fails unless exactly these containers run. Each has its name, its label "rule", and whether it is closed.
func (c *socketClient) lists(want string) {
	c.T.Helper()
	_ = c.agent.Poll(c.T.Context()) // Incus may be offline
	var all []container.Summary
	if err := json.Unmarshal([]byte(c.get("/containers/json")), &all); err != nil {
		c.T.Error(err)
	}

	var got []string
	for _, one := range all {
		text := one.Names[0] + "=" + one.Labels["rule"]
		if endpoint := one.NetworkSettings.Networks["shop_default"]; endpoint != nil && endpoint.IPAddress.String() == "255.255.255.255" {
			text += "(closed)"
		}
		got = append(got, text)
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		c.T.Errorf("the socket lists %q, want %q", got, want)
	}
}

const labelled = `services:
  web: {SERVICE, restart: always, labels: {rule: "${RULE:-a}"}, volumes: ["media:/media"]}
  door: {SERVICE, restart: always, container_name: door}
volumes: {media: }`

func TestARouteFollowsItsLabelsAndOutlivesUpdatesAndOutages(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(labelled)
	s.MustApply(s.Config)

	// Without a socket, the stack of an earlier release has no change.
	for _, name := range []string{"shop-web", "shop-door"} {
		s.Edit(name, func(i *incus.Instance) { delete(i.Config, listing.Key) })
	}
	s.MustBeSettled(s.Config)
	socket, _ := addSocket(s.World)
	socket.lists("")

	s.Refresh()
	wasStopped := s.NotesStops()
	s.MustApply(s.Config)
	socket.lists("/door= /shop-web-1=a")
	s.MustApply(s.Vars(Values{"RULE": "b"}))
	socket.lists("/door= /shop-web-1=b")
	if wasStopped("shop-web") {
		t.Error("a label has restarted its service")
	}

	// An update and a rollback keep the container listed. If its labels change too, no proxy reaches it until they have ended.
	onStart, whileStarting := s.Incus.OnStart, "/door= /shop-web-1=b"
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] == "web" { // door may start while the new web runs, with its new label
			socket.lists(whileStarting)
		}
		return onStart(i)
	}
	Says(t, s.Apply(s.Vars(Values{"RULE": "b", "TAG": "2.0.0-bad"})), "Rolled back", BadVersion)
	whileStarting = "/door=(closed) /shop-web-1=b(closed)"
	Says(t, s.Apply(s.Vars(Values{"RULE": "c", "TAG": "2.0.0-bad"})), "Rolled back", BadVersion)
	socket.lists("/door= /shop-web-1=b")
	s.AppliesWith(s.Vars(Values{"RULE": "c", "TAG": "1.1.0"}), "Routes are closed during the update", "502 for door, web until")
	s.Incus.OnStart = onStart
	socket.lists("/door= /shop-web-1=c")
	s.MustApply(s.Vars(Values{"RULE": "b", "TAG": "1.1.0"}))
	socket.lists("/door= /shop-web-1=b")

	s.SetStatus("shop-web", incus.StatusError) // its node doesn't answer
	socket.lists("/door= /shop-web-1=b")
	s.SetStatus("shop-web", incus.StatusStopped)
	s.Incus.FailNth(1, incustest.To(http.MethodGet, "/1.0/instances"), http.StatusForbidden, "not authorized")
	socket.lists("/door= /shop-web-1=b")
	socket.lists("/door=")

	s.MustNot("destroy", socket.Destroy())
	s.Has("shop-door", "shop-web")
}

func TestOnlyAMountGetsTheSocketAndNoAnswerHasASecret(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	socket, _ := addSocket(s.World)
	s.Incus.AddContainerImage(FollowedServer, "full:1", app.ImageConfig{Entrypoint: []string{"planted-entrypoint"}, Env: map[string]string{"A": "planted"}})
	s.Write(".env", "DB_PASSWORD=planted-in-env-file")
	s.Compose(`services:
  web:
    image: registry.example.net/full:1
    restart: always
    command: [planted-command]
    working_dir: /planted
    environment: {A: planted-variable, B: "${KEY}", C: "${DB_PASSWORD}"}
    healthcheck: {test: [CMD, healthy, planted-check]}
    volumes: ["planted:/planted-target"]
    configs: [planted]
    labels: {rule: a, homepage.widget.key: "${KEY}"}
  door: {SERVICE, restart: always, volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]}
volumes: {planted: }
configs: {planted: {content: planted-file}}`)
	config := With(With(s.Config, "secrets_wo", Values{"KEY": "planted-secret"}), "secrets_wo_version", 1)
	Says(t, s.Plan(config).Diagnostics, "Invalid Compose project", "docker_socket = homelabops_docker_socket.home.id")
	Says(t, s.Plan(With(config, "docker_socket", "other/home")).Diagnostics, "Invalid Docker socket", `is in project "other"`)
	s.AppliesWith(With(config, "docker_socket", "default/home"), "Docker's socket leaves out labels", listing.ShareLine)

	for name, want := range map[string]bool{"shop-door": true, "shop-web": false} {
		if i, _ := s.Incus.Instance(name); (i.Devices["docker.sock"] != nil) != want {
			t.Errorf("%s has the devices %v", name, i.Devices)
		}
	}

	socket.lists("/shop-door-1= /shop-web-1=a")
	until := s.Clock.Now().Truncate(time.Second).Add(time.Second).Unix()
	for path, want := range map[string]string{
		"/version": "ApiVersion", "/info": `"Containers":2`, "/networks": "shop_default", "/networks/shop_default": "shop-web-1",
		"/containers/json?all=1": "shop-web-1", "/containers/shop-web-1/json": `"healthy"`,
		"/containers/shop-web-1/stats?stream=0": "memory_stats", "/images/registry.example.net/full:1/json": "full@sha256:",
		"/events?until=" + strconv.FormatInt(until, 10): `"start"`,
	} {
		if text := socket.get(path); strings.Contains(text, "planted") || !strings.Contains(text, want) {
			t.Errorf("%s answers %s", path, text)
		}
	}

	before := Texts(s.Refresh())
	s.MustNot("destroy", socket.Destroy())
	if after := Texts(s.Refresh()); strings.Contains(before, listing.MissingTitle) || !strings.Contains(after, "so service door finds no containers") {
		t.Errorf("with its socket, the refresh said %q, and without it %q", before, after)
	}
}

const guarded = `services:
  door: {SERVICE, restart: always, container_name: door, labels: {rule: "${KEY} ${DB_PASSWORD}"}}
  web: {SERVICE, restart: always, environment: [KEY]}`

func TestSecretLabelsAreSharedOrRefused(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write(".env", "DB_PASSWORD=planted-1")
	s.Compose(guarded)
	withKey := func(version int) Values {
		return With(With(s.Config, "secrets_wo", Values{"KEY": "planted-key-" + strconv.Itoa(version)}), "secrets_wo_version", version)
	}
	shared := func(version int) Values { return With(withKey(version), "share_secret_labels", true) }
	hasNoSecret := func(said string) {
		t.Helper()
		if text := said + s.State.String() + string(s.Private); strings.Contains(text, "planted") {
			t.Errorf("a secret is in: %s", text)
		}
	}

	// Neither a socket nor a stack begins to hide a service.
	s.MustApply(withKey(1))
	s.NewOffsite(backuptest.NewRepository())
	Says(t, s.DockerSocket().Plan(Values{"name": "home"}).Diagnostics, "Change refused", "service door of stack shop", listing.ShareLine)
	Says(t, s.Plan(With(withKey(1), "docker_socket", "default/home")).Diagnostics, "Change refused", "label rule", listing.ShareLine)
	wasStopped := s.NotesStops()
	hasNoSecret(Texts(s.Apply(shared(1))))
	socket, _ := addSocket(s.World)
	socket.lists("/door=planted-key-1 planted-1 /shop-web-1=")
	s.MustBeSettled(shared(1))
	Says(t, s.Plan(withKey(1)).Diagnostics, "Change refused", "service door has a secret in the label rule", listing.ShareLine)

	// Both kinds of secrets can be rotated.
	s.Write(".env", "DB_PASSWORD=planted-2")
	hasNoSecret(Texts(s.Apply(shared(1))))
	socket.lists("/door=planted-key-1 planted-2 /shop-web-1=")
	hasNoSecret(Texts(s.Apply(shared(2))))
	socket.lists("/door=planted-key-2 planted-2 /shop-web-1=")
	if wasStopped("shop-door") {
		t.Error("a label has restarted its service")
	}

	// A service that an earlier release has hidden can be updated, but each plan warns of it.
	s.Edit("shop-door", func(i *incus.Instance) {
		i.Config[listing.Key] = listing.Listing{SecretLabels: []string{"rule"}, Hidden: true}.Text()
	})
	s.Refresh()
	s.AppliesWith(With(withKey(2), "variables", Values{"TAG": "1.1.0"}), listing.HiddenTitle, "paths may be open", listing.ShareLine)
	socket.lists("/shop-web-1=")
	if said := Texts(socket.Refresh()); !strings.Contains(said, "paths may be open: service door of stack shop") {
		t.Errorf("the refresh of the socket said: %s", said)
	}
	Says(t, s.Replace(With(withKey(2), "variables", Values{"TAG": "1.1.0"})), "Change refused", listing.ShareLine)
	renamed := With(With(With(withKey(2), "variables", Values{"TAG": "1.1.0"}), "name", "store"), "renamed_from", "shop")
	Says(t, s.Replace(renamed), "Change refused", listing.ShareLine)
	s.Has("docker-socket-home", "shop-door", "shop-web")
}

func TestAKilledUpdateServesNoVersionUnderTheLabelsOfAnother(t *testing.T) {
	t.Parallel()
	for write, isKilled := 1, true; isKilled; write++ {
		synctest.Test(t, func(t *testing.T) { isKilled = killUpdateOfLabels(t, write) })
	}
}

func killUpdateOfLabels(t *testing.T, write int) (isKilled bool) {
	t.Helper()
	s := NewShop(t)
	s.Compose(`services: {web: {SERVICE, restart: always, labels: {rule: "${TAG:-1.0.0}"}, volumes: ["media:/media"]}}
volumes: {media: }`)
	s.NewOffsite(backuptest.NewRepository())
	s.DockerSocket().MustApply(Values{"name": "home"})
	s.MustApply(s.Config)
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, command incustest.Command) (incus.ExecResult, error) {
		if slices.Contains(command.Command, listing.CheckClosed) {
			return incus.ExecResult{}, nil
		}
		return exec(ctx, command)
	}

	isKilled = s.KilledAt(write, s.Tag("1.1.0"))
	for _, raw := range s.Incus.Instances() {
		l, isListed := listing.Of(raw.Config)
		isServing := raw.Running() && raw.Config[app.KeyPhase] == string(app.Active)
		if isListed && !l.Closed && !isServing {
			t.Errorf("after write %d, %s is open", write, raw.Name)
		}
	}

	version := []string{"1.0.0", "1.1.0"}[write%2]
	s.Refresh()
	s.MustApply(s.Tag(version))
	if l, _ := listing.Of(s.ConfigOf("shop-web")); l.Closed || l.Labels["rule"] != version {
		t.Errorf("after write %d and another apply, the listing is %+v", write, l)
	}
	return isKilled
}
