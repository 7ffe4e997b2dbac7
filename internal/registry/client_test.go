package registry_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry/registrytest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

const server = "https://registry.example.net"

type object = map[string]any

func web(reference string) registry.Name {
	return registry.Name{Remote: registry.Remote{Server: server}, Repository: "shop/web", Reference: reference}
}

// newRegistry returns a registry with the image shop/web:1, and its digest.
func newRegistry() (*registrytest.Registry, *registry.Client, string) {
	r := &registrytest.Registry{}
	return r, registry.New(r, "test", retry.SystemClock{}), r.Add(server, "shop/web:1", app.ImageConfig{User: "web"})
}

func expectUser(t *testing.T, c *registry.Client, name registry.Name, architecture, want string) {
	t.Helper()
	if got, err := c.Config(t.Context(), name, architecture); err != nil || got.User != want {
		t.Errorf("got %+v, %v, want the user %q", got, err, want)
	}
}

func expectError(t *testing.T, c *registry.Client, name registry.Name, kind error, text string) {
	t.Helper()
	if _, err := c.Config(t.Context(), name, "x86_64", "i686"); !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q with %q", err, kind, text)
	}
}

func TestConfigurationIsRead(t *testing.T) {
	r, c, _ := newRegistry()
	digest := r.AddFile(server, "shop/web", object{"architecture": "amd64", "os": "linux", "created": "", "config": object{
		"Entrypoint": []string{"/entry"}, "Cmd": []string{"web", ""}, "Env": []string{"A=1", "B=x=y", "A=2", "EMPTY=", "broken"},
		"User": "web:staff", "WorkingDir": "/srv", "StopSignal": "SIGQUIT", "Labels": object{"a": "b"},
		"ExposedPorts": object{"443/tcp": object{}, "80": object{}, "80/TCP": object{}, "53/udp": object{}, "9000-9005/tcp": object{}, "x": object{}},
		"Volumes":      object{"/data/": object{}, "cache": object{}, "/data": object{}},
		"Healthcheck":  object{"Test": []string{"CMD-SHELL", "curl -f localhost"}, "Timeout": 3e9, "StartInterval": 1e9},
	}}, "sha256:aa")
	got, err := c.Config(t.Context(), web(""), "x86_64")
	want := &app.ImageConfig{
		Digest: digest, Entrypoint: []string{"/entry"}, Command: []string{"web", ""}, Env: map[string]string{"A": "2", "B": "x=y", "EMPTY": ""},
		User: "web:staff", WorkingDir: "/srv", StopSignal: "SIGQUIT", Labels: map[string]string{"a": "b"}, Layers: []string{"sha256:aa"},
		TCPPorts: []int{80, 443, 9000}, Volumes: []string{"/cache", "/data"}, OddVariables: []string{"broken"},
		Health: &app.ImageHealth{
			Command: []string{"/bin/sh", "-c", "curl -f localhost"}, Timeout: 3 * time.Second, Timing: app.Timing{StartInterval: time.Second},
		},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestFormsOfHealthChecks(t *testing.T) {
	for test, want := range map[string]string{"NONE": "", "": "", "CMD": "", "OTHER x": "", "CMD check -v": "check -v", "CMD-SHELL check": "bash -ec check"} {
		r, c, _ := newRegistry()
		config := object{"Shell": []string{"bash", "-ec"}, "Healthcheck": object{"Test": strings.Fields(test)}}
		r.AddFile(server, "shop/web:1", object{"architecture": "amd64", "config": config})
		got, err := c.Config(t.Context(), web("1"), "x86_64")
		if err != nil || (got.Health == nil) != (want == "") || (want != "" && strings.Join(got.Health.Command, " ") != want) {
			t.Errorf("%q: got %+v, %v, want %q", test, got, err, want)
		}
	}
}

func TestEachImageIsReadOnce(t *testing.T) {
	r, c, digest := newRegistry()
	var callers sync.WaitGroup
	for range 30 {
		callers.Go(func() { expectUser(t, c, web("1"), "x86_64", "web") })
		callers.Go(func() { expectError(t, c, web("9"), registry.ErrNotFound, "manifest unknown") })
	}
	callers.Wait()
	expectUser(t, c, web(digest), "x86_64", "web")
	if got := r.Requests(); len(got) != 4 {
		t.Errorf("want one request for the protocol, two for manifests and one for a configuration, got %q", got)
	}
}

func TestDigestIsReadWithoutAPull(t *testing.T) {
	r, c, want := newRegistry()
	for range 2 {
		if got, err := c.Digest(t.Context(), web("1")); got != want || err != nil {
			t.Errorf("got %s, %v, want %s", got, err, want)
		}
	}
	if got := r.Requests(); !slices.Equal(got, []string{"GET registry.example.net/v2/", "HEAD registry.example.net/v2/shop/web/manifests/1"}) {
		t.Errorf("got the requests %q", got)
	}
	if _, err := c.Digest(t.Context(), web("9")); !errors.Is(err, registry.ErrNotFound) {
		t.Errorf("got %v for a missing tag", err)
	}
	r.Intercept(func(_ http.ResponseWriter, request *http.Request) bool { return request.Method == http.MethodHead })
	if got, err := registry.New(r, "test", retry.SystemClock{}).Digest(t.Context(), web("1")); got != want || err != nil {
		t.Errorf("without the header, got %s, %v, want %s", got, err, want)
	}
}

func TestIndexGivesTheImageForTheArchitecture(t *testing.T) {
	r, c, _ := newRegistry()
	var entries []object
	for _, platform := range []string{
		"unknown/unknown/", "windows/amd64/", "linux/amd64/v3", "linux/amd64/", "linux/arm/v6", "linux/arm/v7", "linux/arm64/v8", "linux/riscv64/",
	} {
		p := strings.Split(platform, "/")
		digest := r.AddFile(server, "shop/web:part", object{"os": p[0], "architecture": p[1], "config": object{"User": platform}})
		entries = append(entries, object{"digest": digest, "platform": object{"os": p[0], "architecture": p[1], "variant": p[2]}})
	}
	index := r.AddManifest(server, "shop/web:all", object{"manifests": entries})
	for architecture, want := range map[string]string{
		"x86_64": "linux/amd64/", "aarch64": "linux/arm64/v8", "armv7l": "linux/arm/v7", "armv6l": "linux/arm/v6", "riscv64": "linux/riscv64/",
	} {
		if got, err := c.Config(t.Context(), web("all"), architecture); err != nil || got.User != want || got.Digest != index {
			t.Errorf("%s: got %+v, %v, want %s with the digest of the index", architecture, got, err, want)
		}
	}
	r.AddManifest(server, "shop/web:arm", object{"manifests": []object{entries[0], entries[5], entries[6]}})
	expectError(t, c, web("arm"), registry.ErrArchitecture, "(linux/amd64), only for linux/arm/v7, linux/arm64/v8")
	expectError(t, c, web("part"), registry.ErrArchitecture, "only for linux/riscv64")

	r.AddFile(server, "shop/web:old", object{"os": "linux", "architecture": "386"})
	if _, err := c.Config(t.Context(), web("old"), "x86_64", "i686"); err != nil {
		t.Errorf("the server runs 32-bit images, but: %v", err)
	}
}

func TestLogin(t *testing.T) {
	const password = "p@ss:/ #%!"
	for _, challenge := range []string{`Basic realm="shop"`, `Bearer realm="https://auth.example.net/token",service="shop"`} {
		r, c, _ := newRegistry()
		r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
			_, given, _ := request.BasicAuth()
			switch {
			case request.Host == "auth.example.net" && given == password && request.URL.Query().Get("scope") == "repository:shop/web:pull":
				_, _ = io.WriteString(w, `{"token": "granted"}`)
			case given == password, request.Header.Get("Authorization") == "Bearer granted":
				return false
			default:
				w.Header().Set("WWW-Authenticate", challenge)
				w.WriteHeader(http.StatusUnauthorized)
			}
			return true
		})
		name := web("1")
		expectError(t, c, name, registry.ErrLogin, "HTTP 401")
		name.Username, name.Password = "ci", "wrong"
		expectError(t, c, name, registry.ErrLogin, "HTTP 401")
		name.Password = password
		expectUser(t, c, name, "x86_64", "web")
	}
}

func TestTokenServiceOnTheLAN(t *testing.T) {
	for realm, isAllowed := range map[string]bool{
		"http://192.168.1.5:8929": true, "https://192.168.1.6": true, "http://169.254.1.1": false, "http://127.0.0.1:8929": false,
	} {
		const onLAN = "http://192.168.1.5:5050"
		r, c, _ := newRegistry()
		r.Add(onLAN, "shop/web:1", app.ImageConfig{User: "web"})
		wasAsked := false
		r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
			switch {
			case request.URL.Path == "/jwt/auth":
				wasAsked = request.URL.Scheme+"://"+request.Host == realm
				_, _ = io.WriteString(w, `{"token": "granted"}`)
			case request.Header.Get("Authorization") == "Bearer granted":
				return false
			default:
				w.Header().Set("WWW-Authenticate", `Bearer realm="`+realm+`/jwt/auth",service="container_registry"`)
				w.WriteHeader(http.StatusUnauthorized)
			}
			return true
		})

		name := web("1")
		name.Server = onLAN
		if isAllowed {
			expectUser(t, c, name, "x86_64", "web")
		} else {
			expectError(t, c, name, registry.ErrUnreachable, "realm")
		}
		if wasAsked != isAllowed {
			t.Errorf("whether %s was asked: %t", realm, wasAsked)
		}
	}
}

func TestRedirectGetsNoLoginAndStaysEncrypted(t *testing.T) {
	for scheme, want := range map[string]error{"https": registry.ErrLogin, "http": registry.ErrUnreachable} {
		r, c, _ := newRegistry()
		r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
			switch {
			case request.Host == "files.example.net":
				if request.URL.Scheme != "https" || request.Header.Get("Authorization") != "" {
					t.Errorf("got %s with the headers %v", request.URL, request.Header)
				}
				w.WriteHeader(http.StatusForbidden)
			case strings.Contains(request.URL.Path, "/blobs/"):
				http.Redirect(w, request, scheme+"://files.example.net/blob?signature=secret", http.StatusTemporaryRedirect)
			default:
				return false
			}
			return true
		})
		name := web("1")
		name.Username, name.Password = "ci", "token"
		if _, err := c.Config(t.Context(), name, "x86_64"); !errors.Is(err, want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v", scheme, err)
		}
	}
}

func TestAddressesOfRegistries(t *testing.T) {
	for address, want := range map[string]string{
		"https://docker.io":                "https://index.docker.io/v2/shop/web/manifests/1",
		"https://mirror.example.net/hub/":  "https://mirror.example.net/v2/hub/shop/web/manifests/1",
		"https://192.168.1.5:5000":         "https://192.168.1.5:5000/v2/shop/web/manifests/1",
		"http://registry.example.net:5000": "http://registry.example.net:5000/v2/shop/web/manifests/1",
	} {
		r, c, _ := newRegistry()
		r.Add(address, "shop/web:1", app.ImageConfig{User: address})
		r.Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
			got := request.URL.String()
			if !strings.HasPrefix(want, request.URL.Scheme+":") || (strings.Contains(got, "/manifests/") && got != want) {
				t.Errorf("%s: got a request for %s, want %s", address, got, want)
			}
			return false
		})
		name := web("1")
		name.Server = address
		expectUser(t, c, name, "x86_64", address)
	}
}

func TestPrivateCertificateAuthority(t *testing.T) {
	r, _, _ := newRegistry()
	listening := httptest.NewUnstartedServer(r)
	listening.Config.ErrorLog = log.New(io.Discard, "", 0)
	listening.StartTLS()
	defer listening.Close()
	r.Add(listening.URL, "shop/web:1", app.ImageConfig{User: "private"})
	c, name := registry.New(registry.Network(), "test", retry.SystemClock{}), web("1")
	name.Server = listening.URL
	expectError(t, c, name, registry.ErrUnreachable, "certificate")
	name.Certificate = "nonsense"
	expectError(t, c, name, registry.ErrUnreachable, "not valid PEM")
	name.Certificate = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: listening.Certificate().Raw}))
	expectUser(t, c, name, "x86_64", "private")
}

func TestProxyIsUsed(t *testing.T) {
	r, _, _ := newRegistry()
	proxy := httptest.NewServer(r)
	defer proxy.Close()
	network := registry.Network()
	if network.Proxy == nil {
		t.Error("the environment's proxy is ignored")
	}
	network.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(proxy.URL) }
	name := web("1")
	name.Server = "http://registry.example.net"
	expectUser(t, registry.New(network, "test", retry.SystemClock{}), name, "x86_64", "web")
}

func TestRateLimit(t *testing.T) {
	for _, one := range []struct {
		retryAfter string
		refusals   int
		says       string // empty if the read succeeds
	}{
		{"2", 1, ""}, {"", 2, ""}, {"", 9, "rate limit"}, {"3600", 1, "for the next 1h0m0s"}, {"Sat, 01 Jan 2000 00:10:00 GMT", 1, "for the next 10m0s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, c, _ := newRegistry()
			began, refused := time.Now(), 0
			r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
				if request.URL.Path == "/v2/" || refused == one.refusals {
					return false
				}
				refused++
				w.Header().Set("Retry-After", one.retryAfter)
				w.WriteHeader(http.StatusTooManyRequests)
				return true
			})
			if one.says != "" {
				expectError(t, c, web("1"), registry.ErrRateLimit, one.says)
				return
			}
			expectUser(t, c, web("1"), "x86_64", "web")
			if waited := time.Since(began); one.retryAfter == "2" && waited != 2*time.Second {
				t.Errorf("waited %s", waited)
			}
		})
	}
}

func TestSilentRegistryIsWaitedForOnce(t *testing.T) {
	for _, silent := range []string{"/v2/", "/manifests/"} {
		synctest.Test(t, func(t *testing.T) {
			r, c, _ := newRegistry()
			r.Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
				if strings.Contains(request.URL.Path, silent) {
					<-request.Context().Done()
				}
				return false
			})
			began := time.Now()
			for n := range 30 {
				name := web("1")
				name.Repository = fmt.Sprint("app", n)
				expectError(t, c, name, registry.ErrUnreachable, "no answer within 10s")
			}
			if waited := time.Since(began); waited != (4*10+42+10)*time.Second { // all attempts for the first image, and one for the second
				t.Errorf("silent at %s: waited %s of simulated time", silent, waited)
			}
		})
	}
}

func TestARegistryThatAnswersIsUsed(t *testing.T) {
	const always = time.Hour
	for name, c := range map[string]struct {
		away, delay time.Duration // how long it answers 503, and how long each answer takes
		isKnown     bool
		first       time.Duration // the time for the first read
		fails       bool
	}{
		"a slow line":              {delay: 9 * time.Second, first: 27 * time.Second},
		"a short outage":           {away: 25 * time.Second, first: 42 * time.Second},
		"a long outage":            {away: time.Minute, first: 42 * time.Second, fails: true},
		"an image that was read":   {away: always, isKnown: true},
		"an outage of a whole run": {away: always, first: 42 * time.Second, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, client, _ := newRegistry()
			began := time.Now()
			r.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
				time.Sleep(c.delay)
				isAway := time.Since(began) < c.away
				if isAway {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				return isAway
			})
			reader := client
			if c.isKnown {
				reader = client.Knowing([]registry.Known{{Name: web("1"), Config: &app.ImageConfig{}}})
			}

			for range 5 {
				if _, err := reader.Config(t.Context(), web("1"), "x86_64"); (err != nil) != c.fails {
					t.Errorf("%s: got %v", name, err)
				}
			}
			if waited := time.Since(began); waited != c.first {
				t.Errorf("%s: it has waited for %s", name, waited)
			}

			time.Sleep(time.Until(began.Add(c.away)))
			expectUser(t, client, web("1"), "x86_64", "web")
		})
	}
}

func TestAnImageThatIsPushedLaterIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, c, _ := newRegistry()
		expectError(t, c, web("2"), registry.ErrNotFound, "manifest unknown")
		r.Add(server, "shop/web:2", app.ImageConfig{User: "later"})
		time.Sleep(5 * time.Second)
		expectUser(t, c, web("2"), "x86_64", "later")
	})
}

func TestBrokenAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for answer, want := range map[string]string{
			"<html>": "invalid character", "{}": "names no configuration", strings.Repeat(" ", 5<<20): "more than",
			`{"config": {"digest": "sha256:` + strings.Repeat("a", 64) + `"}}`: "doesn't match the digest",
		} {
			r, c, _ := newRegistry()
			r.Intercept(func(w http.ResponseWriter, request *http.Request) bool {
				if request.URL.Path != "/v2/" {
					_, _ = io.WriteString(w, answer)
				}
				return true
			})
			expectError(t, c, web("1"), registry.ErrInvalid, want)
		}
		for _, status := range []int{http.StatusNotFound, http.StatusInternalServerError, http.StatusBadGateway} {
			r, c, _ := newRegistry()
			r.Fail(status)
			expectError(t, c, web("1"), registry.ErrUnreachable, fmt.Sprint("HTTP ", status))
		}
	})
}

func TestCancelledReadIsNotRemembered(t *testing.T) {
	_, c, _ := newRegistry()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for range 10 {
		if _, err := c.Config(cancelled, web("1"), "x86_64"); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
	}
	expectUser(t, c, web("1"), "x86_64", "web")
}
