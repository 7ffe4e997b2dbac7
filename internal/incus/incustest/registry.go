package incustest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"mime/multipart"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry/registrytest"
)

// Registry returns the fake container registries that the server pulls from, so that a test can give them to a registry client too.
func (s *Server) Registry() *registrytest.Registry { return &s.registry }

// AddContainerImage adds an image to a registry, or moves an existing tag to it. name is REPOSITORY:TAG. The image stays available by its digest. If
// config has a digest, the registry must already contain the image. As in Incus 7.0.2, the fingerprint is a hash of the digest and the layers.
func (s *Server) AddContainerImage(server, name string, config app.ImageConfig) (fingerprint, digest string) {
	return s.addContainerImage(server, name, "", config)
}

func (s *Server) addContainerImage(server, name, version string, config app.ImageConfig) (fingerprint, digest string) {
	if config.Layers == nil {
		config.Layers = []string{"sha256:" + fingerprintOf(server, name, version)}
	}
	if digest = config.Digest; digest == "" {
		digest = s.registry.Add(server, name, config)
	}
	fingerprint = fmt.Sprintf("%x", sha256.Sum256([]byte(digest+strings.Join(config.Layers, ""))))
	repository, _, _ := strings.Cut(strings.Replace(name, "@", ":", 1), ":")
	s.mu.Lock()
	defer s.mu.Unlock()
	image := &remoteImage{fingerprint: fingerprint, version: version, config: &config}
	s.remotes[remoteKey{server, "oci", name}], s.remotes[remoteKey{server, "oci", repository + "@" + digest}] = image, image
	return fingerprint, digest
}

// exportImage responds with the first part of a container image's export: a tar.gz archive that contains config.json.
func (s *Server) exportImage(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	home, err := s.holder(projectOf(r), "features.images")
	if err != nil {
		return nil, err
	}
	image, err := s.findImage(home, r.PathValue("fingerprint"))
	if err != nil {
		return nil, err
	}
	c := s.configs[image.Fingerprint]
	if c == nil || r.PathValue("part") != "export" { // checked here, because a route with "export" would conflict with the route for aliases
		return nil, fail(http.StatusNotImplemented, "only container images can be exported")
	}

	var env []string
	for name, value := range c.Env {
		env = append(env, name+"="+value)
	}
	spec, err := json.Marshal(map[string]any{
		"process":     map[string]any{"args": slices.Concat(c.Entrypoint, c.Command), "env": env, "cwd": c.WorkingDir},
		"annotations": map[string]string{"org.opencontainers.image.stopSignal": c.StopSignal},
	})
	if err != nil {
		return nil, err
	}

	var body bytes.Buffer // writes to it don't fail
	form := multipart.NewWriter(&body)
	part, _ := form.CreateFormFile("metadata", "metadata.tar.gz")
	zipped := gzip.NewWriter(part)
	archive := tar.NewWriter(zipped)
	_ = archive.WriteHeader(&tar.Header{Name: "config.json", Size: int64(len(spec))})
	_, _ = archive.Write(spec)
	_ = archive.Close()
	_ = zipped.Close()
	_ = form.Close()
	return rawReply{form.FormDataContentType(), body.Bytes()}, nil
}

// rawReply is a response whose body is not wrapped in the API's JSON envelope.
type rawReply struct {
	contentType string
	body        []byte
}

func (e rawReply) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", e.contentType)
	_, _ = w.Write(e.body)
}
