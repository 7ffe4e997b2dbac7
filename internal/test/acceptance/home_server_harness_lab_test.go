//go:build lab

package acceptance_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// outsideProject has a certificate authority, which sends its challenges to the ports of the server. Port 9000 is a WebSocket that echoes.
const outsideProject = `services:
  pebble:
    image: letsencrypt/pebble:2.6
    restart: always
    command: [sh, -c, "nc -ll -p 9000 -e sh /echo & exec pebble -config /pebble.json"]
    ports: ["SERVER:14000:14000", "SERVER:15000:15000"]
    extra_hosts: ["vault.home.test:SERVER", "media.home.test:SERVER", "news.home.test:SERVER", "echo.home.test:SERVER"]
    configs: [pebble.json, certificate, key, echo]
configs:
  certificate: {file: certificate}
  key: {file: key}
  pebble.json:
    content: |
      {"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "/certificate", "privateKey": "/key",
        "httpPort": 80, "tlsPort": 443}}
  echo:
    content: |
      while read -r line && [ $${#line} -gt 1 ]; do :; done
      printf 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
      exec cat
`

// browser is a client on another machine, for which all domains point to the server. It verifies certificates.
type browser struct {
	*home
	lan   lab.Neighbour
	roots *x509.CertPool
}

// writeOutside writes the files of the stack "outside".
func (v *browser) writeOutside() {
	public, private, err := ed25519.GenerateKey(nil)
	v.must(err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.ParseIP(v.lan.Server)}}
	signed, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	v.must(err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	v.must(err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})
	v.roots.AppendCertsFromPEM(certificate)
	v.cli.file("outside/certificate", string(certificate))
	v.cli.file("outside/key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	v.cli.file("outside/compose.yaml", strings.ReplaceAll(outsideProject, "SERVER", v.lan.Server))
}

// transport opens a connection for each request, so it never repeats one.
func (v *browser) transport() *http.Transport {
	return &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: v.roots}, TLSHandshakeTimeout: time.Minute, ResponseHeaderTimeout: time.Minute,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			_, port, _ := strings.Cut(address, ":")
			return v.lan.Dial(ctx, network, net.JoinHostPort(v.lan.Server, port))
		},
	}
}

const backSoon = "503, Retry-After 10"

// visit returns the page if the status is 200, and otherwise what went wrong.
func (v *browser) visit(url string) string {
	response, err := (&http.Client{Timeout: time.Minute, Transport: v.transport()}).Get(url)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Sprintf("%d, Retry-After %s", response.StatusCode, response.Header.Get("Retry-After"))
	}
	page, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return string(page)
}

// await retries while Caddy gets a certificate.
func (v *browser) await(try func() error) {
	v.t.Helper()
	_, err := backoff.Retry(v.t.Context(), func() (bool, error) { return true, try() },
		backoff.WithBackOff(backoff.NewConstantBackOff(time.Second)), backoff.WithMaxElapsedTime(100*time.Second))
	if err != nil {
		v.t.Fatal(err, "\n", v.shows("door-g0", "cat /caddy.log"))
	}
}

func (v *browser) sees(url, want string) {
	v.t.Helper()
	v.await(func() error {
		if got := v.visit(url); got != want {
			return fmt.Errorf("%s shows %q, want %q", url, got, want)
		}
		return nil
	})
}

// load visits a page with several clients until stop is called, and once more. stop counts the answers.
func (v *browser) load(url string, clients int) (stop func() map[string]int) {
	var (
		lock  sync.Mutex
		stops []func()
	)
	counts := map[string]int{}
	for range clients {
		stops = append(stops, v.repeat(func() {
			answer := v.visit(url)
			lock.Lock()
			defer lock.Unlock()
			counts[answer]++
		}))
	}
	return func() map[string]int {
		for _, stop := range stops {
			stop()
		}
		counts[v.visit(url)]++
		v.t.Logf("%s: %v", url, counts)
		return counts
	}
}

// openSocket opens a WebSocket. The test fails if it doesn't echo when the result is called.
func (v *browser) openSocket(url string) (echoes func()) {
	request, err := http.NewRequestWithContext(v.t.Context(), http.MethodGet, url, nil)
	v.must(err)
	request.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	var socket io.ReadWriteCloser
	v.await(func() error {
		response, err := v.transport().RoundTrip(request)
		if err != nil {
			return err
		}
		v.t.Cleanup(func() { _ = response.Body.Close() })
		if socket, _ = response.Body.(io.ReadWriteCloser); socket == nil {
			return fmt.Errorf("%s answers %s", url, response.Status)
		}
		return nil
	})
	return func() {
		v.t.Helper()
		defer func() { _ = socket.Close() }()
		defer time.AfterFunc(time.Minute, func() { _ = socket.Close() }).Stop()
		_, err := io.WriteString(socket, "hello")
		v.must(err)
		if echo, err := io.ReadAll(io.LimitReader(socket, 5)); string(echo) != "hello" {
			v.t.Errorf("the WebSocket answers %q (%v)", echo, err)
		}
	}
}
