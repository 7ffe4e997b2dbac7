//go:build linux

package image

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
)

// Official describes a substitute for an official container image, such as library/nginx. The substitute has the same
// layout, and the lab's registry serves it under the same name. Its format is OCI
// (https://github.com/opencontainers/image-spec).
type Official struct {
	Repository string // such as "library/nginx"
	Tag        string
	Config     Config
	Programs   map[string]string // scripts by path
	Busybox    bool              // has busybox as shell and tools, as images based on Alpine do
	// Architecture is the declared architecture. Defaults to that of this machine.
	Architecture string `json:",omitempty"`
	// Releases are additional tags that reuse the image's files. Each adds or replaces environment variables.
	Releases map[string][]string `json:",omitempty"`
	// Capable has the paths of the programs that get CAP_NET_RAW, as from setcap.
	Capable []string `json:",omitempty"`
}

// Config is the part of an image's configuration that says how to run it.
type Config struct {
	Entrypoint   []string            `json:",omitempty"`
	Cmd          []string            `json:",omitempty"`
	Env          []string            `json:",omitempty"`
	User         string              `json:",omitempty"`
	WorkingDir   string              `json:",omitempty"`
	StopSignal   string              `json:",omitempty"`
	Volumes      map[string]struct{} `json:",omitempty"`
	ExposedPorts map[string]struct{} `json:",omitempty"`
	Healthcheck  *Healthcheck        `json:",omitempty"`
}

// Healthcheck is the HEALTHCHECK of an image.
type Healthcheck struct {
	Test []string // begins with "CMD" or "CMD-SHELL"
}

// Media types of the parts of an image.
const (
	ManifestType = "application/vnd.oci.image.manifest.v1+json"
	configType   = "application/vnd.oci.image.config.v1+json"
	layerType    = "application/vnd.oci.image.layer.v1.tar+gzip"
)

// descriptor refers to a part of an image.
type descriptor struct {
	MediaType string `json:"mediaType"`
	Digest    string `json:"digest"`
	Size      int64  `json:"size"`
}

// ManifestFile is the file with an official image's manifest. Each part of the image is in a file named by its digest.
const ManifestFile = "manifest"

// packOfficial adds the recipe's files to the root file system, and writes an image for a registry to directory.
func packOfficial(ctx context.Context, root, directory string, recipe Recipe) error {
	official := recipe.Official
	if err := addFiles(root, recipe); err != nil {
		return err
	}
	for path, script := range official.Programs {
		file := filepath.Join(root, path)
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise writeFile could follow a link to a file of this machine
			return err
		}
		if err := writeFile(file, script, 0o755); err != nil {
			return err
		}
	}
	if official.Busybox {
		if err := addBusybox(root); err != nil {
			return err
		}
	}
	layer, contents, err := writeLayer(ctx, root, directory, official.Capable)
	if err != nil {
		return fmt.Errorf("write layer: %w", err)
	}
	for tag, environment := range official.Releases {
		release, subdirectory := *official, filepath.Join(directory, tag)
		release.Config.Env = slices.Concat(official.Config.Env, environment) // if a variable appears twice, the last value wins
		if err := os.Mkdir(subdirectory, 0o755); err != nil {
			return err
		}
		if err := writeManifest(subdirectory, &release, layer, contents); err != nil {
			return err
		}
	}
	return writeManifest(directory, official, layer, contents)
}

// writeManifest writes the configuration and the manifest of an image with one layer.
func writeManifest(directory string, official *Official, layer descriptor, contents string) error {
	config, err := writePart(directory, configType, map[string]any{
		"created": creation, "architecture": cmp.Or(official.Architecture, runtime.GOARCH), "os": "linux", "config": official.Config,
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{contents}},
	})
	if err != nil {
		return err
	}
	manifest, err := writePart(directory, ManifestType, map[string]any{
		"schemaVersion": 2, "mediaType": ManifestType, "config": config, "layers": []descriptor{layer},
	})
	if err != nil {
		return err
	}
	return os.Symlink(manifest.Digest, filepath.Join(directory, ManifestFile))
}

func writePart(directory, mediaType string, content any) (descriptor, error) {
	data, err := json.Marshal(content)
	if err != nil {
		return descriptor{}, err
	}
	part := descriptor{mediaType, fmt.Sprintf("sha256:%x", sha256.Sum256(data)), int64(len(data))}
	return part, os.WriteFile(filepath.Join(directory, part.Digest), data, 0o644)
}

// writeLayer packs the root file system. contents is the digest of the uncompressed archive.
func writeLayer(ctx context.Context, root, directory string, capable []string) (layer descriptor, contents string, err error) {
	path := filepath.Join(directory, "layer")
	file, err := os.Create(path)
	if err != nil {
		return descriptor{}, "", err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	compressed, plain := sha256.New(), sha256.New()
	zip, _ := gzip.NewWriterLevel(io.MultiWriter(file, compressed), gzip.BestSpeed)
	archive := tar.NewWriter(io.MultiWriter(zip, plain))
	if err := addTree(ctx, archive, root, capable); err != nil {
		return descriptor{}, "", err
	}
	if err := errors.Join(archive.Close(), zip.Close()); err != nil {
		return descriptor{}, "", err
	}
	info, err := file.Stat()
	if err != nil {
		return descriptor{}, "", err
	}
	layer = descriptor{layerType, fmt.Sprintf("sha256:%x", compressed.Sum(nil)), info.Size()}
	return layer, fmt.Sprintf("sha256:%x", plain.Sum(nil)), os.Rename(path, filepath.Join(directory, layer.Digest))
}

// netRaw is the attribute that `setcap cap_net_raw=ep` writes.
const netRaw = "\x01\x00\x00\x02" + "\x00\x20\x00\x00\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00"

// addTree adds all files below root to the archive, with fixed timestamps.
func addTree(ctx context.Context, archive *tar.Writer, root string, capable []string) error {
	return filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err = errors.Join(err, ctx.Err()); err != nil || path == root {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		link := ""
		if info.Mode()&fs.ModeSymlink != 0 {
			if link, err = os.Readlink(path); err != nil {
				return err
			}
		}
		header, err := tar.FileInfoHeader(info, link)
		if err != nil {
			return err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t)
		header.Name, header.ModTime, header.Uid, header.Gid, header.Uname, header.Gname = name, creation, int(owner.Uid), int(owner.Gid), "", ""
		if slices.Contains(capable, "/"+name) {
			header.PAXRecords = map[string]string{"SCHILY.xattr.security.capability": netRaw}
		}
		if err := archive.WriteHeader(header); err != nil || !info.Mode().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		_, err = io.Copy(archive, file)
		return err
	})
}
