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

	"github.com/kballard/go-shellquote"
)

// maxImageMetadata is how much of an image GetImageContainerConfig downloads. The metadata comes first, and has a few kilobytes.
const maxImageMetadata = 256 << 10

// GetImageContainerConfig returns the values of oci.entrypoint, oci.cwd, oci.uid and oci.gid that a container gets from an OCI image.
// The API has them only in the export of the image.
func (c *Client) GetImageContainerConfig(ctx context.Context, fingerprint string) (map[string]string, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("images", fingerprint, "export"), head: true, limit: maxImageMetadata})
	if err != nil {
		return nil, err
	}
	var spec struct {
		Process struct {
			Args []string
			Cwd  string
			User struct{ UID, GID int }
		}
	}
	file, err := runtimeSpec(got)
	if err == nil {
		err = json.NewDecoder(io.LimitReader(file, maxImageMetadata)).Decode(&spec)
	}
	if err != nil {
		return nil, fmt.Errorf("could not read the configuration of image %.12s: %w", fingerprint, err)
	}
	p := spec.Process
	return map[string]string{
		"oci.entrypoint": shellquote.Join(p.Args...), "oci.cwd": p.Cwd, "oci.uid": strconv.Itoa(p.User.UID), "oci.gid": strconv.Itoa(p.User.GID),
	}, nil
}

// runtimeSpec finds config.json in the first part of an exported image.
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
