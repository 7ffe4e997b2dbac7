package postgres

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// patroni is a client for one server's Patroni REST API (https://patroni.readthedocs.io/en/latest/rest_api.html).
type patroni struct {
	via    transport
	target renderer.Target
	secret string // password for write requests; optional
}

// transport sends a request to an instance's Patroni.
type transport interface {
	send(ctx context.Context, t renderer.Target, q request) (answer, error)
}

type request struct {
	method, path string
	body         []byte
	user, secret string // credentials; optional
}

const (
	// requestTimeout leaves Patroni enough time to query etcd before it responds.
	requestTimeout = 10 * time.Second
	// switchoverTimeout must exceed Patroni's own limit for a switchover: 20 s or twice loop_wait, whichever is longer.
	switchoverTimeout = 90 * time.Second
	// maxAnswer limits the size of a response.
	maxAnswer = 1 << 20
)

// answer is an HTTP response from Patroni.
type answer struct {
	status int
	body   []byte
}

// text formats the response for use in an error message.
func (a answer) text() string {
	words := strings.ToValidUTF8(strings.Join(strings.Fields(string(a.body)), " "), "�")
	if runes := []rune(words); len(runes) > 300 {
		words = string(runes[:300]) + "…"
	}
	if words == "" {
		words = http.StatusText(a.status)
	}
	return fmt.Sprintf("%d: %s", a.status, words)
}

// errSecret means that Patroni rejected the REST API password.
var errSecret = errors.New(`the REST API of Patroni requires the password that the running instances use: set it with secrets_wo = { restapi = … }, ` +
	`or increase secrets_wo_version to change it`)

// ask sends one request. A write may have taken effect even if ask returns an error.
func (p patroni) ask(ctx context.Context, method, path string, body any, within time.Duration) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	fail := func(err error) (answer, error) {
		return answer{}, fmt.Errorf("%s %s on the Patroni API of %s: %w", method, path, p.target.Instance, err)
	}
	q := request{method: method, path: path}
	if body != nil {
		var err error
		if q.body, err = json.Marshal(body); err != nil {
			return fail(err)
		}
	}
	if p.secret != "" && method != http.MethodGet {
		q.user, q.secret = restUser, p.secret
	}
	got, err := p.via.send(ctx, p.target, q)
	if err != nil {
		return fail(err)
	}
	if got.status == http.StatusUnauthorized || got.status == http.StatusForbidden {
		return fail(fmt.Errorf("%s: %w", got.text(), errSecret))
	}
	return got, nil
}

// dialed sends requests over connections that a renderer.Dialer opens.
type dialed struct {
	look renderer.Dialer
	port int
}

func (d dialed) send(ctx context.Context, t renderer.Target, q request) (answer, error) {
	if len(t.Addresses) == 0 {
		return answer{}, errors.New("the instance has no address")
	}
	at := "http://" + net.JoinHostPort(t.Addresses[0], strconv.Itoa(d.port)) + q.path
	post, err := http.NewRequestWithContext(ctx, q.method, at, bytes.NewReader(q.body))
	if err != nil {
		return answer{}, err
	}
	if q.user != "" {
		post.SetBasicAuth(q.user, q.secret)
	}
	transport := &http.Transport{
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return d.look.Dial(ctx, t, d.port) },
		DisableKeepAlives: true,
	}
	response, err := transport.RoundTrip(post)
	if err != nil {
		return answer{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	return answer{response.StatusCode, body}, err
}

// get sends a GET request and decodes the response. It returns an error unless the status is 200.
func (p patroni) get(ctx context.Context, path string, into any) error {
	got, err := p.ask(ctx, http.MethodGet, path, nil, requestTimeout)
	if err != nil {
		return err
	}
	if got.status != http.StatusOK {
		return fmt.Errorf("GET %s on the Patroni API of %s: %s", path, p.target.Instance, got.text())
	}
	err = json.Unmarshal(got.body, into)
	if bytes.Equal(bytes.TrimSpace(got.body), []byte("null")) {
		err = errors.New("null") // Unmarshal accepts null without an error
	}
	if err != nil {
		return fmt.Errorf("GET %s on the Patroni API of %s: unexpected response: %w", path, p.target.Instance, err)
	}
	return nil
}

func (p patroni) cluster(ctx context.Context) (view, error) {
	var v view
	return v, p.get(ctx, "/cluster", &v)
}

func (p patroni) status(ctx context.Context) (status, error) {
	var s status
	return s, p.get(ctx, "/patroni", &s)
}

// config returns the cluster-wide configuration.
func (p patroni) config(ctx context.Context) (object, error) {
	var c object
	return c, p.get(ctx, "/config", &c)
}

// checkEndpoint returns an error unless the Patroni health endpoint at path responds with status 200.
func (p patroni) checkEndpoint(ctx context.Context, path string) error {
	got, err := p.ask(ctx, http.MethodGet, path, nil, requestTimeout)
	if err != nil {
		return err
	}
	if got.status == http.StatusOK {
		return nil
	}
	var s status
	if json.Unmarshal(got.body, &s) == nil && s.State != "" {
		return fmt.Errorf("GET %s on the Patroni API of %s: status %d; PostgreSQL's state is %q and its role is %q", path, p.target.Instance, got.status, s.State, s.Role)
	}
	return fmt.Errorf("GET %s on the Patroni API of %s: %s", path, p.target.Instance, got.text())
}

// change patches the cluster-wide configuration. A null value removes a key.
func (p patroni) change(ctx context.Context, patch object) error {
	got, err := p.ask(ctx, http.MethodPatch, "/config", patch, requestTimeout)
	if err == nil && got.status != http.StatusOK {
		err = fmt.Errorf("PATCH /config on the Patroni API of %s: %s", p.target.Instance, got.text())
	}
	return err
}

// restart restarts PostgreSQL if a changed setting requires it.
func (p patroni) restart(ctx context.Context) error {
	got, err := p.ask(ctx, http.MethodPost, "/restart", object{"restart_pending": true}, switchoverTimeout)
	if err == nil && got.status != http.StatusOK {
		err = fmt.Errorf("POST /restart on the Patroni API of %s: %s", p.target.Instance, got.text())
	}
	return err
}

func (p patroni) forTarget(t renderer.Target) patroni {
	p.target = t
	return p
}

func (p patroni) forMember(m member) patroni {
	return p.forTarget(renderer.Target{Instance: m.Name, Addresses: []string{m.Host}})
}

func patroniOf(a renderer.App, look renderer.Dialer, t renderer.Target) patroni {
	return patroni{dialed{look, a.Params.Int("restapi_port")}, t, a.Secrets["restapi"]}
}
