// Package registrytest provides in-memory container registries for tests.
package registrytest

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Registry serves images for any number of hosts. As an http.RoundTripper, it answers all requests itself and never uses the network.
// The zero value has no images. It is safe for concurrent use.
type Registry struct {
	mu        sync.Mutex
	documents map[string][]byte // manifests and blobs, keyed by host and URL path
	requests  []string
	intercept func(http.ResponseWriter, *http.Request) bool
}

// Add stores an image for linux/amd64, and returns its digest. server is a URL, and name is REPOSITORY:TAG or REPOSITORY@DIGEST.
func (r *Registry) Add(server, name string, c app.ImageConfig) string {
	config := v1.Config{
		Entrypoint: c.Entrypoint, Cmd: c.Command, User: c.User, WorkingDir: c.WorkingDir, StopSignal: c.StopSignal, Labels: c.Labels,
		ExposedPorts: map[string]struct{}{}, Volumes: map[string]struct{}{},
	}
	for _, variable := range slices.Sorted(maps.Keys(c.Env)) {
		config.Env = append(config.Env, variable+"="+c.Env[variable])
	}
	for _, port := range c.TCPPorts {
		config.ExposedPorts[fmt.Sprint(port, "/tcp")] = struct{}{}
	}
	for _, volume := range c.Volumes {
		config.Volumes[volume] = struct{}{}
	}
	if c.Health != nil {
		config.Healthcheck = &v1.HealthConfig{Test: append([]string{"CMD"}, c.Health.Command...), Timeout: c.Health.Timeout}
	}
	return r.AddFile(server, name, v1.ConfigFile{OS: "linux", Architecture: "amd64", Created: v1.Time{Time: c.Created}, Config: config}, c.Layers...)
}

// AddFile is like Add, but takes the configuration as registries store it, and the digests of the layers.
func (r *Registry) AddFile(server, name string, file any, layers ...string) string {
	repository, _ := split(name)
	var all []any
	for _, layer := range layers {
		all = append(all, map[string]any{"digest": layer})
	}
	config := map[string]any{"mediaType": types.OCIConfigJSON, "digest": r.put(server, repository, "blobs", file)}
	return r.AddManifest(server, name, map[string]any{"schemaVersion": 2, "mediaType": types.OCIManifestSchema1, "config": config, "layers": all})
}

// AddManifest stores any manifest or index as JSON, and returns its digest.
func (r *Registry) AddManifest(server, name string, manifest any) string {
	return r.put(server, name, "manifests", manifest)
}

// put stores a document as JSON under its digest, and also under the tag or digest in name. kind is "manifests" or "blobs". It returns the digest.
func (r *Registry) put(server, name, kind string, document any) string {
	body, err := json.Marshal(document)
	address, invalid := url.Parse(server)
	if err != nil || invalid != nil {
		panic(fmt.Sprint(err, invalid))
	}
	if address.Host == "docker.io" {
		address.Host = "index.docker.io"
	}

	repository, reference := split(name)
	folder := path.Join(address.Host, "v2", address.Path, repository, kind)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.documents == nil {
		r.documents = map[string][]byte{}
	}
	r.documents[folder+"/"+digestOf(body)], r.documents[folder+"/"+reference] = body, body
	return digestOf(body)
}

func digestOf(body []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(body)) }

// split splits an image name into its repository and its tag or digest.
func split(name string) (repository, reference string) {
	if repository, digest, ok := strings.Cut(name, "@"); ok {
		return repository, digest
	}
	if repository, tag, ok := strings.Cut(name, ":"); ok {
		return repository, tag
	}
	return name, "latest"
}

// Intercept installs a function that sees each request first, and returns true if it has written the response itself. Passing nil removes the function.
func (r *Registry) Intercept(handle func(http.ResponseWriter, *http.Request) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.intercept = handle
}

// Fail makes the registry answer all requests with an HTTP status.
func (r *Registry) Fail(status int) {
	r.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(status)
		return true
	})
}

// Requests returns all requests so far, such as "GET example.net/v2/".
func (r *Registry) Requests() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.requests)
}

// ServeHTTP implements http.Handler.
func (r *Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	r.mu.Lock()
	r.requests = append(r.requests, request.Method+" "+request.Host+request.URL.Path)
	body, found := r.documents[request.Host+request.URL.Path]
	intercept := r.intercept
	r.mu.Unlock()

	switch {
	case intercept != nil && intercept(w, request), request.URL.Path == "/v2/": // already answered, or the API's version check, which only needs status 200
	case found:
		w.Header().Set("Docker-Content-Digest", digestOf(body))
		_, _ = w.Write(body)
	default:
		http.Error(w, `{"errors":[{"code":"MANIFEST_UNKNOWN","message":"manifest unknown"}]}`, http.StatusNotFound)
	}
}

// RoundTrip implements http.RoundTripper.
func (r *Registry) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Host = request.URL.Host // it is empty after a redirect
	recorder := httptest.NewRecorder()
	r.ServeHTTP(recorder, request)
	if err := request.Context().Err(); err != nil {
		return nil, err
	}
	response := recorder.Result()
	response.Request = request
	return response, nil
}
