//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// Import imports the image with this alias if the lab doesn't have it, and builds it first if it isn't cached.
func (l *Lab) Import(ctx context.Context, alias string, log io.Writer) error {
	recipe, err := image.Find(alias)
	if err != nil {
		return err
	}
	built, err := image.Builder{Log: log}.Build(ctx, recipe)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(l.state.images(), 0o700); err != nil {
		return fmt.Errorf("import image %s: %w", alias, err)
	}
	stamp := filepath.Join(l.state.images(), built.Key)
	if _, err := os.Stat(stamp); err == nil {
		return nil
	}
	held, err := lock(ctx, filepath.Join(l.state.images(), "lock"), exclusive)
	if err != nil {
		return fmt.Errorf("import image %s: %w", alias, err)
	}
	defer held.unlock()
	if _, err := os.Stat(stamp); err == nil {
		return nil
	}
	if err := l.importImage(ctx, built); err != nil {
		return fmt.Errorf("import image %s: %w", alias, err)
	}
	return os.WriteFile(stamp, nil, 0o600)
}

// Image builds and imports the image with this alias if necessary, and returns the alias.
func (l *Lab) Image(t testing.TB, alias string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute) // Kubernetes may have to be compiled
	defer cancel()
	if err := l.Import(ctx, alias, testLog{t}); err != nil {
		t.Fatalf("%v", err)
	}
	return alias
}

type testLog struct{ t testing.TB }

func (l testLog) Write(text []byte) (int, error) {
	l.t.Helper()
	l.t.Log(strings.TrimSpace(string(text)))
	return len(text), nil
}

// importImage imports the image with its aliases, and deletes an older build of the same recipe.
func (l *Lab) importImage(ctx context.Context, built image.Image) error {
	arguments := []string{"image", "import", built.Metadata, built.Rootfs, "--reuse", "--quiet"}
	for _, alias := range built.Aliases {
		arguments = append(arguments, "--alias", alias)
	}
	_, err := l.server.Run(ctx, arguments...)
	return err
}

// ImageInfo is an image in the lab.
type ImageInfo struct {
	Fingerprint string
	Aliases     []string
	Properties  map[string]string
	Size        int64 // in bytes
}

// Images returns the images in the lab.
func (l *Lab) Images(ctx context.Context) ([]ImageInfo, error) {
	output, err := l.server.Run(ctx, "image", "list", "--format", "json")
	if err != nil {
		return nil, err
	}
	var images []struct {
		Fingerprint string                  `json:"fingerprint"`
		Aliases     []struct{ Name string } `json:"aliases"`
		Properties  map[string]string       `json:"properties"`
		Size        int64                   `json:"size"`
	}
	if err := json.NewDecoder(strings.NewReader(output)).Decode(&images); err != nil {
		return nil, fmt.Errorf("read list of images: %w", err)
	}
	list := make([]ImageInfo, 0, len(images))
	for _, one := range images {
		info := ImageInfo{Fingerprint: one.Fingerprint, Properties: one.Properties, Size: one.Size}
		for _, alias := range one.Aliases {
			info.Aliases = append(info.Aliases, alias.Name)
		}
		list = append(list, info)
	}
	return list, nil
}
