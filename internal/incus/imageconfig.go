package incus

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"path"
	"strconv"
	"strings"

	"github.com/kballard/go-shellquote"
)

// maxImageMetadata is how many bytes of an image's export GetImageRuntime downloads. The metadata comes first, and is only a few kilobytes long.
const maxImageMetadata = 256 << 10

// ImageRuntime holds the part of an OCI image's configuration that Incus keeps.
type ImageRuntime struct {
	Args        []string // entrypoint and command
	Env         map[string]string
	Cwd         string
	UID, GID    int
	Groups      []int             // supplementary groups
	Annotations map[string]string // labels, and keys such as org.opencontainers.image.stopSignal
}

// GetImageRuntime reads the configuration of an OCI image. The API only offers it as part of the image's export, so this downloads the start of that.
func (c *Client) GetImageRuntime(ctx context.Context, fingerprint string) (*ImageRuntime, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("images", fingerprint, "export"), head: true, limit: maxImageMetadata})
	if err != nil {
		return nil, err
	}

	var spec struct {
		Process struct {
			Args, Env []string
			Cwd       string
			User      struct {
				UID, GID       int
				AdditionalGids []int
			}
		}
		Annotations map[string]string
	}
	file, err := runtimeSpec(got)
	if err == nil {
		err = json.NewDecoder(io.LimitReader(file, maxImageMetadata)).Decode(&spec)
	}
	if err != nil {
		return nil, fmt.Errorf("could not read the configuration of image %.12s: %w", fingerprint, err)
	}

	p := spec.Process
	runtime := &ImageRuntime{Args: p.Args, Env: map[string]string{}, Cwd: p.Cwd, UID: p.User.UID, GID: p.User.GID, Annotations: spec.Annotations}
	runtime.Groups = p.User.AdditionalGids
	for _, variable := range p.Env {
		name, value, _ := strings.Cut(variable, "=")
		runtime.Env[name] = value
	}
	return runtime, nil
}

// GetImageContainerConfig returns the values of oci.entrypoint, oci.cwd, oci.uid and oci.gid that a container gets from an OCI image.
func (c *Client) GetImageContainerConfig(ctx context.Context, fingerprint string) (map[string]string, error) {
	r, err := c.GetImageRuntime(ctx, fingerprint)
	if err != nil {
		return nil, err
	}
	return map[string]string{
		"oci.entrypoint": shellquote.Join(r.Args...), "oci.cwd": r.Cwd, "oci.uid": strconv.Itoa(r.UID), "oci.gid": strconv.Itoa(r.GID),
	}, nil
}

// runtimeSpec returns a reader for config.json. The export is a multipart body, whose first part is a tar.gz archive with the metadata.
func runtimeSpec(export *answer) (io.Reader, error) {
	_, parameters, err := mime.ParseMediaType(export.header.Get("Content-Type"))
	if err != nil {
		return nil, err
	}
	part, err := multipart.NewReader(bytes.NewReader(export.raw), parameters["boundary"]).NextPart()
	if err != nil {
		return nil, err
	}
	unzipped, err := gzip.NewReader(part)
	if err != nil {
		return nil, err
	}
	for archive := tar.NewReader(unzipped); ; {
		header, err := archive.Next()
		if err != nil || path.Clean(header.Name) == "config.json" {
			return archive, err
		}
	}
}
