//go:build linux

package docker

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// This file runs a private container registry that requires a login. Two processes serve the same storage: one with TLS and token authentication
// for Incus and the provider, and one without either in Docker's network namespace.

// Inside is the address at which Docker reaches the images of a Registry, without a login.
const Inside = "127.0.0.1:5000"

// Registry is a running instance of Debian's docker-registry, with TLS and token authentication. Incus trusts its certificate.
type Registry struct {
	Address     string
	Certificate string // in PEM

	t           testing.TB
	tokenServer *httptest.Server
}

// StartRegistry starts a registry that accepts one username and password, and runs until the test ends.
func (d *Docker) StartRegistry(t testing.TB, username, password string) *Registry {
	t.Helper()
	r := &Registry{t: t}
	r.tokenServer = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if name, secret, _ := request.BasicAuth(); name != username || secret != password {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"token": r.signToken(request.URL.Query()["scope"]...)})
	}))
	t.Cleanup(r.tokenServer.Close)

	// Find a free port for the registry.
	free, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	r.must(err)
	r.Address = free.Addr().String()
	r.must(free.Close())

	// The registry reuses the token server's key and certificate. The certificate goes where Incus looks for trusted ones.
	key, err := x509.MarshalPKCS8PrivateKey(r.tokenServer.TLS.Certificates[0].PrivateKey)
	r.must(err)
	r.Certificate = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.tokenServer.Certificate().Raw}))
	keyFile := r.writeFile(filepath.Join(d.workDir, "key.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	certificate := r.writeFile(filepath.Join("/etc/containers/certs.d", r.Address, "ca.crt"), r.Certificate) // tools/incus7 has its own /etc

	common := fmt.Sprintf("version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: %s/registry}}\n", d.workDir)
	outer := fmt.Sprintf("http: {addr: %q, tls: {certificate: %q, key: %q}}\nauth: {token: {realm: %q, service: lab, issuer: lab, rootcertbundle: %[2]q}}\n",
		r.Address, certificate, keyFile, r.registerTokenServerName())
	program := fmt.Sprintf("/proc/%d/root/usr/bin/docker-registry", d.pid)
	r.startServer(r.Address, program, r.writeFile(filepath.Join(d.workDir, "outer.yaml"), common+outer))
	r.must(d.InNetwork(func() error {
		r.startServer(Inside, program, r.writeFile(filepath.Join(d.workDir, "inner.yaml"), common+"http: {addr: '"+Inside+"'}\n"))
		return nil
	}))
	return r
}

// registerTokenServerName adds the host name in the token server's certificate to /etc/hosts, and returns the server's URL with that name. The
// name is needed because the provider doesn't contact a token server whose URL has a private IP address.
func (r *Registry) registerTokenServerName() string {
	const name = "example.com"
	hosts, err := os.ReadFile("/etc/hosts") // tools/incus7 has its own /etc
	r.must(err)
	r.writeFile("/etc/hosts", string(hosts)+"127.0.0.1 "+name+"\n")
	return strings.Replace(r.tokenServer.URL, "127.0.0.1", name, 1)
}

func (r *Registry) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("docker-registry: %v", err)
	}
}

// writeFile writes a file, creating its directory if necessary, and returns its path.
func (r *Registry) writeFile(file, content string) string {
	r.must(os.MkdirAll(filepath.Dir(file), 0o755))
	r.must(os.WriteFile(file, []byte(content), 0o600))
	return file
}

// startServer starts docker-registry with the given configuration file, and waits until it listens on address.
func (r *Registry) startServer(address, program, settings string) {
	server := exec.CommandContext(r.t.Context(), program, "serve", settings)
	server.Stderr = r.t.Output()
	r.must(server.Start())
	r.t.Cleanup(func() { _ = server.Wait() })

	for range 300 {
		if connection, err := (&net.Dialer{}).DialContext(r.t.Context(), "tcp", address); err == nil {
			_ = connection.Close()
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	r.t.Errorf("docker-registry doesn't listen on %s", address)
}

// signToken returns a JWT that grants scopes such as "repository:shop:pull,push".
func (r *Registry) signToken(scopes ...string) string {
	var access []map[string]any
	for _, scope := range scopes {
		if parts := strings.Split(scope, ":"); len(parts) == 3 {
			access = append(access, map[string]any{"type": parts[0], "name": parts[1], "actions": strings.Split(parts[2], ",")})
		}
	}
	encode := func(value map[string]any) string {
		text, _ := json.Marshal(value) // can't fail for these types
		return base64.RawURLEncoding.EncodeToString(text)
	}

	header := encode(map[string]any{"typ": "JWT", "alg": "RS256", "x5c": [][]byte{r.tokenServer.Certificate().Raw}})
	claims := encode(map[string]any{"iss": "lab", "aud": "lab", "exp": time.Now().Add(5 * time.Minute).Unix(), "access": access})
	sum := sha256.Sum256([]byte(header + "." + claims))
	key, _ := r.tokenServer.TLS.Certificates[0].PrivateKey.(*rsa.PrivateKey)
	signature, _ := rsa.SignPKCS1v15(rand.Reader, key, crypto.SHA256, sum[:]) // on error, the registry rejects the token
	return header + "." + claims + "." + base64.RawURLEncoding.EncodeToString(signature)
}

// Descriptor is an OCI content descriptor, which refers to a blob or a manifest.
type Descriptor struct {
	MediaType   string            `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int               `json:"size"`
	Platform    map[string]string `json:"platform,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// newDescriptor returns the descriptor that refers to content.
func newDescriptor(mediaType string, content []byte) Descriptor {
	return Descriptor{MediaType: mediaType, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content)), Size: len(content)}
}

// PushBlob uploads a layer or a configuration.
func (r *Registry) PushBlob(repository, mediaType string, content []byte) Descriptor {
	r.t.Helper()
	blob := newDescriptor(mediaType, content)
	upload := r.send(http.MethodPost, repository, "https://"+r.Address+"/v2/"+repository+"/blobs/uploads/", "", nil)
	r.send(http.MethodPut, repository, upload+"&digest="+blob.Digest, "application/octet-stream", content)
	return blob
}

// PushManifest uploads a manifest or an index under a tag. fields is its JSON content, to which PushManifest adds schemaVersion and mediaType.
func (r *Registry) PushManifest(repository, tag, mediaType string, fields map[string]any) Descriptor {
	r.t.Helper()
	fields["schemaVersion"] = 2
	fields["mediaType"] = mediaType
	content, err := json.Marshal(fields)
	r.must(err)

	r.send(http.MethodPut, repository, "https://"+r.Address+"/v2/"+repository+"/manifests/"+tag, mediaType, content)
	return newDescriptor(mediaType, content)
}

// send sends a request that is authorized for repository, and returns the Location header of the response. It fails the test unless the request
// succeeds.
func (r *Registry) send(method, repository, url, mediaType string, content []byte) (location string) {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), method, url, bytes.NewReader(content))
	r.must(err)
	request.Header.Set("Authorization", "Bearer "+r.signToken("repository:"+repository+":pull,push"))
	request.Header.Set("Content-Type", mediaType)

	response, err := r.tokenServer.Client().Do(request)
	r.must(err)
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode >= http.StatusMultipleChoices {
		r.t.Fatalf("%s %s: %s: %s", method, url, response.Status, body)
	}
	return response.Header.Get("Location")
}
