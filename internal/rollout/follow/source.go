package follow

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
)

// Build is one of the images that a tag has pointed to.
type Build struct {
	Digest  string `json:"digest"`
	Version string `json:"version,omitempty"` // empty if the image declares no version
	// ContentHash is a hash of the image for the server's architecture, or empty if the image could not be read. Digest alone can't show that two builds
	// differ, because it also changes if only the image for another architecture does.
	ContentHash string `json:"content,omitempty"`
	// Database is nil if the image could not be read, or if an earlier provider release has recorded the build.
	Database *version.Database `json:"database,omitempty"`
	Created  time.Time         `json:"created,omitzero"` // the creation date that the image claims
}

// isSameImage reports whether two builds are the same image for the server's architecture.
func (b Build) isSameImage(other Build) bool {
	return b.Digest == other.Digest || (b.ContentHash != "" && b.ContentHash == other.ContentHash)
}

// DatabaseOrZero returns the database software in the image. It returns the zero value if there is none, or if that is unknown.
func (b Build) DatabaseOrZero() version.Database { return *cmp.Or(b.Database, &version.Database{}) }

// String returns the version and the beginning of the digest.
func (b Build) String() string {
	if b.Version == "" {
		return fmt.Sprintf("%.19s", b.Digest)
	}
	return fmt.Sprintf("%s (%.19s)", b.Version, b.Digest)
}

// Source reads the builds of one image from its registry.
type Source struct {
	Name    registry.Name
	engine  *rollout.Engine
	appType renderer.Renderer
}

// SourceOf returns the Source for an image name. It returns false if the image does not come from a registry that the provider can query.
func SourceOf(e *rollout.Engine, name string, kind renderer.Renderer) (Source, bool) {
	at, inRegistry := image.RegistryName(name, e.Remotes)
	return Source{Name: at, engine: e, appType: kind}, inRegistry && e.Registry != nil && kind != nil
}

// fetchConfig fetches the configuration of the image with the given digest or tag, for the server's architecture.
func (s Source) fetchConfig(ctx context.Context, digest string) (*app.ImageConfig, error) {
	server, err := s.engine.Incus.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	name := s.Name
	name.Reference = digest
	return s.engine.Registry.Config(ctx, name, server.Environment.Architectures...)
}

// fetchBuild fetches the build with the given digest. After an error, only the Digest of the result is set.
func (s Source) fetchBuild(ctx context.Context, digest string) (Build, error) {
	config, err := s.fetchConfig(ctx, digest)
	if err != nil {
		return Build{Digest: digest}, err
	}

	// Hash the configuration without the digest, which also covers the images for other architectures.
	content := *config
	content.Digest = ""
	text, err := json.Marshal(content)
	declared := image.Version(s.appType, s.Name.Repository, config)
	return Build{
		Digest: digest, Version: declared, Created: config.Created,
		ContentHash: fmt.Sprintf("%x", sha256.Sum256(text)), Database: new(version.DatabaseOf(config.Env)),
	}, err
}

// Created returns when the image with the given tag or digest was built, or the zero time if that is unknown.
func (s Source) Created(ctx context.Context, reference string) time.Time {
	config, err := s.fetchConfig(ctx, reference)
	if err != nil || config.Created.Year() < 2000 { // reproducible builds claim 1970 or 1980
		return time.Time{}
	}
	return config.Created
}
