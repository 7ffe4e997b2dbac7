//go:build linux

package lab

import (
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

// Import imports the image with this alias if the cluster doesn't have it, and builds it first if it isn't cached.
// Incus stores the image on one member. Other members copy it when they create an instance from it.
func (c *Cluster) Import(ctx context.Context, alias string, log io.Writer) error {
	return c.lab.Import(ctx, alias, log)
}

// Image builds and imports the image with this alias if necessary, and returns the alias.
func (c *Cluster) Image(t testing.TB, alias string) string {
	t.Helper()
	return c.lab.Image(t, alias)
}

// Images returns the images in the cluster.
func (c *Cluster) Images(ctx context.Context) ([]ImageInfo, error) { return c.lab.Images(ctx) }

// ColdImage imports an image on the given member only, and returns its alias and fingerprint. The image has the recipe's content but a
// new fingerprint, so no other member has it cached. Tests use it to check which members copy an image. It is deleted after the test.
func (c *Cluster) ColdImage(t testing.TB, recipe, member string) (alias, fingerprint string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	alias = "cold/" + strings.ToLower(rand.Text()[:8])
	t.Cleanup(func() { c.removeColdImage(t, alias) })
	if err := c.importCold(ctx, recipe, member, alias, testLog{t}); err != nil {
		t.Fatalf("import cold image %s: %v", recipe, err)
	}
	images, err := c.Images(ctx)
	if err != nil {
		t.Fatalf("import cold image %s: %v", recipe, err)
	}
	for _, info := range images {
		for _, name := range info.Aliases {
			if name == alias {
				return alias, info.Fingerprint
			}
		}
	}
	t.Fatalf("the cold image %s doesn't exist after its import", alias)
	return "", ""
}

func (c *Cluster) importCold(ctx context.Context, alias, member, cold string, log io.Writer) error {
	recipe, err := image.Find(alias)
	if err != nil {
		return err
	}
	importer, err := c.Member(member)
	if err != nil {
		return err
	}
	built, err := image.Builder{Log: log}.Build(ctx, recipe)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "cold-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	metadata := filepath.Join(work, "metadata.tar.gz")
	if err := recompress(built.Metadata, metadata, cold); err != nil {
		return err
	}
	_, err = importer.Server.Run(ctx, "image", "import", metadata, built.Rootfs, "--alias", cold, "--quiet")
	return err
}

// recompress copies a gzip file and adds a comment to its header. This changes the image's fingerprint, not its
// content.
func recompress(from, to, comment string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	content, err := gzip.NewReader(source)
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	target, err := os.Create(to)
	if err != nil {
		return err
	}
	defer target.Close()
	compressed := gzip.NewWriter(target)
	compressed.Comment = comment
	if _, err := io.Copy(compressed, content); err != nil {
		return fmt.Errorf("recompress %s: %w", from, err)
	}
	return errors.Join(compressed.Close(), target.Close())
}

func (c *Cluster) removeColdImage(t testing.TB, alias string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	c.recover(ctx, t)
	if _, err := c.Incus(ctx, "image", "delete", alias); err != nil && !strings.Contains(err.Error(), "not found") {
		t.Errorf("delete the test's image: %v", err)
	}
}

// ImageMembers returns the members that have the image's files on disk.
func (c *Cluster) ImageMembers(fingerprint string) []string {
	var names []string
	for _, member := range c.Members() {
		if _, err := os.Stat(filepath.Join(member.Server.Dir, "images", fingerprint)); err == nil {
			names = append(names, member.Name)
		}
	}
	return names
}
