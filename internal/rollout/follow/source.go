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

// Build is one of the images to which a tag has referred.
type Build struct {
	Digest  string `json:"digest"`
	Version string `json:"version,omitempty"` // empty if the image doesn't say
	// Content identifies the image for the server's architecture. Digest also changes if only the image for another architecture does.
	// Content is empty if the image could not be read.
	Content string `json:"content,omitempty"`
	// Database is nil if the image could not be read, or if an earlier release has read it.
	Database *version.Database `json:"database,omitempty"`
	Created  time.Time         `json:"created,omitzero"` // as the image claims
}

func (b Build) is(other Build) bool {
	return b.Digest == other.Digest || (b.Content != "" && b.Content == other.Content)
}

// Contains returns the database in the image; zero for none, and if that is unknown.
func (b Build) Contains() version.Database { return *cmp.Or(b.Database, &version.Database{}) }

// String returns the version and the beginning of the digest.
func (b Build) String() string {
	if b.Version == "" {
		return fmt.Sprintf("%.19s", b.Digest)
	}
	return fmt.Sprintf("%s (%.19s)", b.Version, b.Digest)
}

// Source reads the builds of a tag.
type Source struct {
	Name   registry.Name
	engine *rollout.Engine
	kind   renderer.Renderer
}

// SourceOf returns the registry of an image. It reports false if the image is in none.
func SourceOf(e *rollout.Engine, name string, kind renderer.Renderer) (Source, bool) {
	at, inRegistry := image.RegistryName(name, e.Remotes)
	return Source{Name: at, engine: e, kind: kind}, inRegistry && e.Registry != nil && kind != nil
}

func (s Source) config(ctx context.Context, digest string) (*app.ImageConfig, error) {
	server, err := s.engine.Incus.GetServer(ctx)
	if err != nil {
		return nil, err
	}
	name := s.Name
	name.Reference = digest
	return s.engine.Registry.Config(ctx, name, server.Environment.Architectures...)
}

// read returns the build with a digest. If that fails, the result has only the digest.
func (s Source) read(ctx context.Context, digest string) (Build, error) {
	config, err := s.config(ctx, digest)
	if err != nil {
		return Build{Digest: digest}, err
	}
	content := *config
	content.Digest = ""
	text, err := json.Marshal(content)
	declared := image.Version(s.kind, s.Name.Repository, config)
	return Build{
		Digest: digest, Version: declared, Created: config.Created,
		Content: fmt.Sprintf("%x", sha256.Sum256(text)), Database: new(version.DatabaseOf(config.Env)),
	}, err
}

// Created returns when the image with a tag or a digest was built; zero if that is unknown.
func (s Source) Created(ctx context.Context, reference string) time.Time {
	config, err := s.config(ctx, reference)
	if err != nil || config.Created.Year() < 2000 { // reproducible builds claim 1970 or 1980
		return time.Time{}
	}
	return config.Created
}
