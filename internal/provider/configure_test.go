package provider_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// connecting returns a world whose provider uses real connections instead of an in-memory transport.
func connecting(t *testing.T, options ...incustest.Option) *World {
	t.Helper()
	w := NewWorldUnconfigured(t, options...)
	w.Serve(provider.Options{Version: "1.2.3", Clock: w.Clock})
	return w
}

func clientPair(t *testing.T) (certificate, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}))
}

func fingerprintOf(certificate string) string {
	block, _ := pem.Decode([]byte(certificate))
	sum := sha256.Sum256(block.Bytes)
	return hex.EncodeToString(sum[:])
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestCertificatesAsTextPathOrFingerprint(t *testing.T) {
	t.Parallel()
	w := connecting(t)
	address, server := w.Incus.ServeTLS(t)
	certificate, key := clientPair(t)
	dir := t.TempDir()
	for name, config := range map[string]Values{
		"text":        {"server_certificate": server, "client_certificate": certificate, "client_key": key},
		"path":        {"server_certificate": write(t, dir+"/server.crt", server), "client_certificate": write(t, dir+"/client.crt", certificate), "client_key": write(t, dir+"/client.key", key)},
		"fingerprint": {"server_certificate": fingerprintOf(server), "client_certificate": certificate, "client_key": key},
		"token":       {"server_certificate": server, "oidc_token": "abc"},
	} {
		t.Run(name, func(t *testing.T) {
			config["address"] = address
			w.Works(config)
		})
	}
}

func TestConfigurationByEnvironmentVariablesWithoutHome(t *testing.T) {
	w := connecting(t)
	address, server := w.Incus.ServeTLS(t)
	certificate, key := clientPair(t)
	for name, text := range map[string]string{
		"HOME": "", "INCUS_CONF": "", "HOMELABOPS_ADDRESS": address, "HOMELABOPS_SERVER_CERTIFICATE": server, "HOMELABOPS_CLIENT_CERTIFICATE": certificate,
		"HOMELABOPS_CLIENT_KEY": key, "HOMELABOPS_PROJECT": "default", "HOMELABOPS_MAX_CONCURRENCY": "3",
	} {
		t.Setenv(name, text)
	}
	w.Works(Values{})
	t.Setenv("HOMELABOPS_ADDRESS", "https://127.0.0.1:1")
	w.Works(Values{"address": address}) // the configuration takes precedence over the environment
	t.Setenv("HOMELABOPS_MAX_CONCURRENCY", "many")
	Says(t, w.TryConfigure(Values{}), "Invalid max_concurrency", `"many"`)
}

func TestRemoteOfTheIncusCLI(t *testing.T) {
	w := connecting(t)
	address, server := w.Incus.ServeTLS(t)
	certificate, key := clientPair(t)
	dir := t.TempDir()
	t.Setenv("INCUS_CONF", dir)
	t.Setenv("INCUS_GLOBAL_CONF", t.TempDir())
	write(t, dir+"/config.yml", fmt.Sprintf("remotes:\n  lab: {addr: %q, auth_type: tls, protocol: incus, project: default}\n  pictures: {addr: \"https://192.0.2.1\", protocol: simplestreams, public: true}\n  sso: {addr: %q, auth_type: oidc, protocol: incus}\n  here: {addr: \"unix://\"}\n", address, address))
	write(t, dir+"/client.crt", certificate)
	write(t, dir+"/client.key", key)
	write(t, dir+"/servercerts/lab.crt", server)
	w.Works(Values{"remote": "lab"})
	t.Setenv("HOMELABOPS_ADDRESS", "https://127.0.0.1:1")
	w.Works(Values{"remote": "lab"})
	t.Setenv("HOMELABOPS_ADDRESS", "")
	t.Setenv("HOMELABOPS_REMOTE", "lab")
	w.Works(Values{})
	t.Setenv("INCUS_SOCKET", strings.TrimPrefix(w.Incus.ServeUnix(t), "unix://"))
	w.Works(Values{"remote": "here"})
	w.Works(Values{"remote": "local"})

	Says(t, w.TryConfigure(Values{"remote": "attic"}), "Invalid remote", `no remote "attic"`, "here, lab, pictures, sso")
	Says(t, w.TryConfigure(Values{"remote": "pictures"}), "Invalid remote", "image server")
	Says(t, w.TryConfigure(Values{"remote": "sso"}), "Invalid remote", "oidc_token")
	Says(t, w.TryConfigure(Values{"remote": "lab", "address": address}), "Conflicting settings", "either address or remote")
}

func TestRemoteWithSeveralAddressesAndAnAuthority(t *testing.T) {
	w := connecting(t)
	address, server := w.Incus.ServeTLS(t)
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	w.Must(err)
	w.Must(closed.Close())
	certificate, key := clientPair(t)
	dir := t.TempDir()
	t.Setenv("INCUS_CONF", dir)
	write(t, dir+"/config.yml", fmt.Sprintf("remotes: {home: {addr: 'https://%s,%s'}}", closed.Addr(), address))
	write(t, dir+"/clientcerts/home.crt", certificate)
	write(t, dir+"/clientcerts/home.key", key)
	write(t, dir+"/clientcerts/home.ca", server)
	w.Works(Values{"remote": "home"})

	write(t, dir+"/servercerts/home.crt", certificate)
	w.Configure(Values{"remote": "home"})
	Says(t, w.App().Plan(Web()).Diagnostics, "Wrong server certificate", fingerprintOf(server))

	write(t, dir+"/clientcerts/home.key", strings.ReplaceAll(key, "PRIVATE KEY", "OPENSSH PRIVATE KEY"))
	Says(t, w.TryConfigure(Values{"remote": "home"}), "Invalid provider configuration", "protected by a password")
}

func TestCLIConfigurationIsOnlyReadForARemote(t *testing.T) {
	w := connecting(t)
	dir := t.TempDir()
	t.Setenv("INCUS_CONF", dir)
	write(t, dir+"/config.yml", "default-remote: lab\nremotes:\n  lab: {addr: \"https://127.0.0.1:1\"}\n")
	w.Works(Values{"address": w.Incus.ServeUnix(t)})
}

func TestTrustTokenIsRedeemed(t *testing.T) {
	t.Parallel()
	certificate, key := clientPair(t)
	// The token is base64 of {"client_name":"test","secret":"s"}. Real tokens also have the fingerprint of the server.
	const token = "eyJjbGllbnRfbmFtZSI6InRlc3QiLCJzZWNyZXQiOiJzIn0="
	w := connecting(t, incustest.WithTrustToken(token))
	address, server := w.Incus.ServeTLS(t)
	Says(t, w.TryConfigure(Values{"address": address, "trust_token": token}), "Invalid trust_token", "Set client_certificate and client_key")
	w.Works(Values{"address": address, "server_certificate": server, "client_certificate": certificate, "client_key": key, "trust_token": token})
	w.Works(Values{"address": address, "server_certificate": server, "client_certificate": certificate, "client_key": key})
}

func TestConnectionErrorsAreExplained(t *testing.T) {
	t.Parallel()
	w := connecting(t, incustest.WithTrustToken("unused"))
	address, server := w.Incus.ServeTLS(t)
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	w.Must(err)
	_ = closed.Close()
	other, _ := clientPair(t)
	for name, one := range map[string]struct {
		config  Values
		summary string
		parts   []string
	}{
		"another certificate": {Values{"address": address, "server_certificate": other}, "Wrong server certificate", []string{fingerprintOf(server), fingerprintOf(other)}},
		"no pin":              {Values{"address": address}, "Server certificate can't be verified", []string{"Set server_certificate"}},
		"not trusted":         {Values{"address": address, "server_certificate": server}, "Not permitted", []string{"does not trust this client", "client_certificate"}},
		"nothing listens":     {Values{"address": "https://" + closed.Addr().String()}, "Server is not reachable", []string{closed.Addr().String(), "Check address"}},
		"no socket":           {Values{"address": "unix:///nonexistent/socket"}, "Server is not reachable", []string{"no socket at unix:///nonexistent/socket"}},
	} {
		t.Run(name, func(t *testing.T) {
			w.Configure(one.config)
			Says(t, w.App().Plan(Web()).Diagnostics, one.summary, one.parts...)
		})
	}
	if n := w.Incus.Count(ChangesObjects); n > 0 {
		t.Errorf("%d writes were sent", n)
	}
}

func TestInvalidProviderConfiguration(t *testing.T) {
	t.Parallel()
	w := connecting(t)
	certificate, key := clientPair(t)
	empty := write(t, t.TempDir()+"/empty", "")
	for name, one := range map[string]struct {
		config  Values
		summary string
		parts   []string
	}{
		"address":                 {Values{"address": "tcp://host"}, "Invalid provider configuration", []string{"https://host:port or unix:///path"}},
		"missing key file":        {Values{"client_certificate": certificate, "client_key": "/nonexistent"}, "Invalid client_key", []string{"no such file"}},
		"empty key file":          {Values{"client_certificate": certificate, "client_key": empty}, "Invalid client_key", []string{"no PEM text"}},
		"certificate alone":       {Values{"address": "https://192.0.2.1", "client_certificate": certificate}, "Invalid provider configuration", []string{"must both be set"}},
		"key of another client":   {Values{"address": "https://192.0.2.1", "client_certificate": certificate, "client_key": otherKey(t, key)}, "Invalid provider configuration", []string{"not a matching pair"}},
		"pin":                     {Values{"address": "https://192.0.2.1", "server_certificate": "abc"}, "Invalid server_certificate", []string{"abc"}},
		"image remote":            {Values{"image_remotes": Values{"lab": Values{"server": "images.example.net"}}}, "Invalid image remote", []string{"https://"}},
		"image remote's name":     {Values{"image_remotes": Values{"my lab": Values{"server": "https://images.example.net"}}}, "Invalid image remote", []string{"my lab"}},
		"image remote by http":    {Values{"image_remotes": Values{"lab": Values{"server": "http://images.example.net"}}}, "Invalid image remote", []string{"not encrypted"}},
		"image remote's password": {Values{"image_remotes": Values{"lab": Values{"server": "https://ann:hush@images.example.net"}}}, "Invalid image remote", []string{"credentials"}},
		"login without password":  {Values{"image_remotes": Values{"lab": Values{"server": "https://registry.example.net", "protocol": "oci", "username": "ci"}}}, "Invalid Attribute Combination", []string{"password"}},
		"login at image server":   {Values{"image_remotes": Values{"lab": Values{"server": "https://images.example.net", "username": "ann", "password": "hu%sh"}}}, "Invalid image remote", []string{`require protocol = "oci"`}},
		"address with a password": {Values{"address": "https://ann:hu%sh@192.0.2.1"}, "Invalid provider configuration", []string{"must not contain a user or password"}},
		"address by http":         {Values{"address": "http://192.0.2.1:8443"}, "Invalid provider configuration", []string{"use https://host:port"}},
		"image protocol":          {Values{"image_remotes": Values{"lab": Values{"server": "https://images.example.net", "protocol": "ftp"}}}, "Invalid Attribute Value Match", []string{"ftp"}},
		"concurrency":             {Values{"max_concurrency": 0}, "Invalid Attribute Value", []string{"max_concurrency"}},
	} {
		t.Run(name, func(t *testing.T) {
			diagnostics := w.TryConfigure(one.config)
			Says(t, diagnostics, one.summary, one.parts...)
			if said := Texts(diagnostics); strings.Contains(said, "PRIVATE KEY") || strings.Contains(said, "hu%sh") || strings.Contains(said, "ann:hush") {
				t.Error("the error shows a key or a password")
			}
		})
	}
}

func otherKey(t *testing.T, key string) string {
	t.Helper()
	_, other := clientPair(t)
	if other == key {
		t.Fatal("both clients have the same key")
	}
	return other
}

func TestImagesOfAConfiguredRemote(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	fingerprint := w.Incus.AddRemoteImage("https://images.example.net", "simplestreams", "web/1.0.0", "1.0.0")
	w.Configure(Values{"image_remotes": Values{"lab": Values{"server": "https://images.example.net"}}})
	r := w.App()
	config := Web(Values{"image": "lab:web/1.0.0"})
	r.MustApply(config)
	r.Expect("image_fingerprint", fingerprint)
	r.Expect("version", "1.0.0")
	r.MustBeSettled(config)
}

// listening is a transport that records the User-Agent of requests.
type listening struct {
	next   http.RoundTripper
	agents map[string]bool
}

func (l *listening) RoundTrip(req *http.Request) (*http.Response, error) {
	l.agents[req.UserAgent()] = true
	return l.next.RoundTrip(req)
}

func TestUserAgentNamesTheVersion(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	l := &listening{next: w.Incus.Transport(), agents: map[string]bool{}}
	w.Serve(provider.Options{Version: "1.2.3", Transport: l})
	w.Works(Values{})
	if !l.agents["terraform-provider-homelabops/1.2.3"] || len(l.agents) != 1 {
		t.Errorf("the User-Agent is %v", l.agents)
	}
}
