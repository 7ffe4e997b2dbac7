package registry

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
)

// This file caches manifests on disk under their digests, so that later runs don't use up the pull limit of Docker Hub.

// DefaultCache returns the default folder for Client.Cache, or "" if the user has no cache directory.
func DefaultCache() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "homelabops", "manifests")
}

// get returns a manifest or a blob; kind is "manifests" or "blobs". Docker Hub counts the GET of a manifest as a pull, so get first looks for the manifest
// in the cache, using a HEAD request. That way, the registry still resolves the tag and checks the login.
func (s *session) get(ctx context.Context, kind, reference string) ([]byte, error) {
	cached := kind == "manifests" && s.cache != ""
	if cached {
		if body := s.cachedManifest(ctx, reference); body != nil {
			return body, nil
		}
	}

	_, body, err := s.send(ctx, http.MethodGet, kind, reference)
	if err == nil && cached && os.MkdirAll(s.cache, 0o700) == nil {
		_ = os.WriteFile(filepath.Join(s.cache, sha256Hex(body)), body, 0o600) // if this fails, the next run downloads it again
	}
	return body, err
}

// cachedManifest asks the registry for the current digest of a reference, and returns that manifest from the cache, or nil if it isn't cached.
func (s *session) cachedManifest(ctx context.Context, reference string) []byte {
	header, _, err := s.send(ctx, http.MethodHead, "manifests", reference)
	digest := header.Get("Docker-Content-Digest")
	if err != nil || !digestPattern.MatchString(digest) {
		return nil
	}
	name := strings.TrimPrefix(digest, "sha256:")
	body, err := os.ReadFile(filepath.Join(s.cache, name))
	if err != nil || sha256Hex(body) != name {
		return nil
	}
	return body
}

func sha256Hex(body []byte) string { return fmt.Sprintf("%x", sha256.Sum256(body)) }
