//go:build linux

// Package registry is a container registry for the lab's images. It only supports pulls
// (https://github.com/opencontainers/distribution-spec).
package registry

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// Registry is the HTTP handler of the registry.
type Registry struct {
	Images   map[string]string // directory of each image, by REPOSITORY:TAG
	Username string            // empty if no login is necessary
	Password string
}

// ServeHTTP implements http.Handler.
func (r Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	if username, password, _ := request.BasicAuth(); r.Username != "" && (username != r.Username || password != r.Password) {
		w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
		refuse(w, http.StatusUnauthorized, "UNAUTHORIZED", "authentication required")
		return
	}
	path := strings.TrimPrefix(request.URL.Path, "/v2/")
	if path == "" {
		return // the client asks for the protocol's version
	}
	if repository, is := strings.CutSuffix(path, "/tags/list"); is {
		r.listTags(w, repository, request.URL.Query().Get("last"))
		return
	}
	repository, reference, isManifest := strings.Cut(path, "/manifests/")
	if !isManifest {
		repository, reference, _ = strings.Cut(path, "/blobs/")
	}
	for name, directory := range r.Images {
		file := filepath.Join(directory, filepath.Base(reference))
		if name == repository+":"+reference {
			file = filepath.Join(directory, image.ManifestFile)
		}
		if info, err := os.Stat(file); err != nil || info.IsDir() || !strings.HasPrefix(name, repository+":") {
			continue
		}
		if isManifest {
			digest, err := filepath.EvalSymlinks(file)
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			w.Header().Set("Content-Type", image.ManifestType)
			w.Header().Set("Docker-Content-Digest", filepath.Base(digest))
		} else {
			w.Header().Set("Content-Type", "application/octet-stream")
		}
		http.ServeFile(w, request, file)
		return
	}
	refuse(w, http.StatusNotFound, "MANIFEST_UNKNOWN", "manifest unknown")
}

// listTags gives fewer tags than a client asks for, as public registries do.
func (r Registry) listTags(w http.ResponseWriter, repository, last string) {
	const pageSize = 2
	tags := []string{}
	for _, name := range slices.Sorted(maps.Keys(r.Images)) {
		if tag, is := strings.CutPrefix(name, repository+":"); is && tag > last {
			tags = append(tags, tag)
		}
	}

	if len(tags) > pageSize {
		tags = tags[:pageSize]
		w.Header().Set("Link", fmt.Sprintf(`</v2/%s/tags/list?last=%s>; rel="next"`, repository, tags[pageSize-1]))
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"name": repository, "tags": tags})
}

func refuse(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(`{"errors":[{"code":"` + code + `","message":"` + message + `"}]}`))
}
