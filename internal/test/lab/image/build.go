//go:build linux

package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// EnvCache is the environment variable with the cache directory.
const EnvCache = "HOMELABOPS_IMAGE_CACHE"

const defaultCache = "/var/cache/homelabops-lab"

// Image is a built image.
type Image struct {
	Key       string   `json:"key"`     // key of its recipe
	Version   string   `json:"version"` // version of its software
	Aliases   []string `json:"aliases"`
	Directory string   `json:"-"`        // directory with all files of the image
	Metadata  string   `json:"metadata"` // file name of the metadata archive; empty for an official image
	Rootfs    string   `json:"rootfs"`   // file name of the squashfs; empty for an official image
	Seconds   float64  `json:"seconds"`  // build time
}

// Builder builds images into a cache.
type Builder struct {
	Cache string    // directory; defaults to EnvCache or /var/cache/homelabops-lab
	Log   io.Writer // receives a line for each built image
}

func (b Builder) cache() string {
	if b.Cache != "" {
		return b.Cache
	}
	if cache := os.Getenv(EnvCache); cache != "" {
		return cache
	}
	return defaultCache
}

// CacheDir returns the cache directory. Tests also see it in tools/incus7.
func CacheDir() string { return Builder{}.cache() }

// Directory returns the directory of an image in the cache. It exists only after the image was built.
func (b Builder) Directory(recipe Recipe) string {
	return filepath.Join(b.cache(), fmt.Sprintf("%s-%s-%s", recipe.Name, filepath.Base(recipe.Alias()), recipe.key()))
}

// Build returns the image of a recipe, from the cache if possible. Several processes may call it at the same time.
func (b Builder) Build(ctx context.Context, recipe Recipe) (Image, error) {
	if os.Geteuid() != 0 {
		return Image{}, errors.New("building images needs root, because they contain files of other users")
	}
	directory := b.Directory(recipe)
	if image, err := readImage(directory); err == nil || !errors.Is(err, fs.ErrNotExist) {
		return image, err
	}
	if err := os.MkdirAll(b.cache(), 0o755); err != nil {
		return Image{}, fmt.Errorf("create image cache: %w", err)
	}
	// Only one build at a time: apt locks its files, and another process may be building the same image.
	lock, err := os.OpenFile(filepath.Join(b.cache(), "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return Image{}, fmt.Errorf("open lock of the image cache: %w", err)
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return Image{}, fmt.Errorf("lock image cache: %w", err)
	}
	if image, err := readImage(directory); err == nil {
		return image, nil
	}
	abandoned, _ := filepath.Glob(filepath.Join(b.cache(), "build-*"))
	for _, work := range abandoned {
		_ = os.RemoveAll(work) // left by a killed build
	}
	image, err := b.build(ctx, recipe, directory)
	if err != nil {
		return Image{}, fmt.Errorf("build image %s: %w", recipe.Alias(), err)
	}
	fmt.Fprintf(b.Log, "image %s: version %s, built in %.1f s\n", recipe.Alias(), image.Version, image.Seconds)
	return image, nil
}

// BuildAll builds all images that aren't cached, except those with cloud-init, a Go module or Kubernetes: they take long, and few tests use them.
func (b Builder) BuildAll(ctx context.Context) error {
	for _, recipe := range slices.Concat(Recipes(), Officials(), []Recipe{Bindfs(), OVN()}) {
		if recipe.Complete || recipe.Module != "" || recipe.OnRequest() || recipe.Kubernetes != nil || recipe.SimulatedKubelet {
			continue
		}
		if _, err := b.Build(ctx, recipe); err != nil {
			return err
		}
	}
	return nil
}

func readImage(directory string) (Image, error) {
	image := Image{Directory: directory}
	data, err := os.ReadFile(filepath.Join(directory, "image.json"))
	if err != nil {
		return image, err
	}
	if err := json.Unmarshal(data, &image); err != nil {
		return image, fmt.Errorf("read %s: %w", directory, err)
	}
	return image, nil
}

// build creates the image in a temporary directory and renames it when it is complete.
func (b Builder) build(ctx context.Context, recipe Recipe, directory string) (Image, error) {
	start := time.Now()
	work, err := os.MkdirTemp(b.cache(), "build-")
	if err != nil {
		return Image{}, err
	}
	defer os.RemoveAll(work)
	root := filepath.Join(work, "root")
	if err := os.Mkdir(root, 0o755); err != nil {
		return Image{}, err
	}
	if err := os.Chmod(root, 0o755); err != nil {
		return Image{}, err
	}
	version := recipe.Version
	if recipe.Complete {
		err = bootstrap(ctx, root, recipe)
	} else {
		err = makeLayout(root)
	}
	if err != nil {
		return Image{}, err
	}
	if len(recipe.Packages) > 0 && !recipe.Complete {
		apt, err := newAptRoot(ctx, b.cache(), recipe)
		if err != nil {
			return Image{}, err
		}
		files, found, err := apt.fetch(ctx, recipe.Packages, recipe.Without)
		if err != nil {
			return Image{}, err
		}
		files, err = b.withNewer(ctx, files, recipe.Newer)
		if err != nil {
			return Image{}, err
		}
		if err := unpack(ctx, files, root); err != nil {
			return Image{}, err
		}
		if err := addLocale(ctx, root, recipe.LocaleArchive); err != nil {
			return Image{}, err
		}
		if err := removeMatches(root, recipe.Remove); err != nil {
			return Image{}, err
		}
		if version == "" {
			version = found
		}
	}
	if recipe.Webserver {
		if err := addWebserver(ctx, root); err != nil {
			return Image{}, err
		}
	}
	if recipe.Notes {
		if err := addNotes(ctx, root); err != nil {
			return Image{}, err
		}
	}
	if recipe.Application {
		if err := addApplication(ctx, root); err != nil {
			return Image{}, err
		}
	}
	if recipe.Standin != "" {
		if err := addStandin(ctx, root, recipe.Standin); err != nil {
			return Image{}, err
		}
	}
	if recipe.Module != "" {
		if err := install(ctx, root, recipe.Module); err != nil {
			return Image{}, err
		}
	}
	if len(recipe.GoPrograms) > 0 {
		if err := compileGoPrograms(ctx, root, recipe.GoPrograms); err != nil {
			return Image{}, err
		}
	}
	if recipe.Conda != "" {
		if err := b.addConda(ctx, root, recipe.Conda); err != nil {
			return Image{}, err
		}
	}
	if recipe.NPM != "" {
		if err := addNPM(ctx, root, recipe.NPM); err != nil {
			return Image{}, err
		}
	}
	if err := b.addKubernetes(ctx, root, recipe); err != nil {
		return Image{}, err
	}
	result := filepath.Join(work, "result")
	if err := os.Mkdir(result, 0o755); err != nil {
		return Image{}, err
	}
	image := Image{Directory: directory, Key: recipe.key(), Version: version, Aliases: []string{recipe.Alias()}}
	if recipe.Official != nil {
		err = packOfficial(ctx, root, result, recipe)
	} else {
		image.Metadata, image.Rootfs = filepath.Join(directory, metadataFile), filepath.Join(directory, rootfsFile)
		// Add the alias NAME/VERSION, but not for the suite RELEASE-security. The image for RELEASE may have the same
		// version, and an alias can only name one image.
		if named := recipe.Name + "/" + version; named != recipe.Alias() && !strings.HasSuffix(recipe.Suite, securitySuffix) {
			image.Aliases = append(image.Aliases, named)
		}
		err = packIncus(ctx, root, result, recipe, version)
	}
	if err != nil {
		return Image{}, err
	}
	image.Seconds = time.Since(start).Seconds()
	data, err := json.MarshalIndent(image, "", "  ")
	if err != nil {
		return Image{}, err
	}
	if err := os.WriteFile(filepath.Join(result, "image.json"), data, 0o644); err != nil {
		return Image{}, err
	}
	return image, os.Rename(result, directory)
}

// Files of an image for Incus.
const (
	metadataFile = "metadata.tar.gz"
	rootfsFile   = "rootfs.squashfs"
)

// packIncus adds the lab's init and service to the root file system, and writes an image for Incus to directory.
func packIncus(ctx context.Context, root, directory string, recipe Recipe, version string) error {
	addInit := addSkeleton
	if recipe.Systemd {
		addInit = addSystemd
	}
	if err := addInit(root, recipe); err != nil {
		return err
	}
	if err := pack(ctx, root, filepath.Join(directory, rootfsFile)); err != nil {
		return err
	}
	return writeMetadata(filepath.Join(directory, metadataFile), recipe, version)
}

// pack creates the squashfs. Timestamps are fixed, so that the same content has the same fingerprint.
func pack(ctx context.Context, root, target string) error {
	command := tool.Command(ctx, "mksquashfs", root, target, "-comp", "zstd", "-Xcompression-level", "3",
		"-noappend", "-no-progress", "-no-xattrs", "-all-time", "0", "-mkfs-time", "0", "-quiet")
	if output, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("mksquashfs (package squashfs-tools, from `make setup`): %w: %s", err, output)
	}
	return nil
}

// incusArchitecture returns Incus's name for this machine's architecture.
func incusArchitecture() string {
	switch runtime.GOARCH {
	case "amd64":
		return "x86_64"
	case "arm64":
		return "aarch64"
	default:
		return runtime.GOARCH
	}
}
