package incus

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"

	"github.com/pkg/sftp"
)

// VolumeEditor reads the files of a custom volume, and appends to them. Paths are absolute, and "/" is the volume's root.
type VolumeEditor struct{ client *sftp.Client }

// EditStoragePoolVolume calls edit with access to the files of a custom volume. It returns ErrUnsupported with Incus 6.0.
func (c *Client) EditStoragePoolVolume(ctx context.Context, pool, volume string, edit func(VolumeEditor) error) error {
	if err := c.require(ctx, "custom_volume_sftp", "access to the files of a volume"); err != nil {
		return err
	}
	client, done, err := c.connectVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	defer done()
	if err := edit(VolumeEditor{client}); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}

// List returns the entries of a folder, without following links.
func (e VolumeEditor) List(folder string) ([]fs.FileInfo, error) { return e.client.ReadDir(folder) }

// Read returns the content of a file, up to the size that the file API allows.
func (e VolumeEditor) Read(name string) (string, error) {
	file, err := e.client.Open(name)
	if err != nil {
		return "", err
	}
	content, err := io.ReadAll(io.LimitReader(file, maxFile))
	return string(content), errors.Join(err, file.Close())
}

// Append adds text to an existing file, which keeps its owner and mode.
func (e VolumeEditor) Append(name, text string) error {
	file, err := e.client.OpenFile(name, os.O_WRONLY)
	if err != nil {
		return err
	}
	if _, err = file.Seek(0, io.SeekEnd); err == nil {
		_, err = io.WriteString(file, text)
	}
	return errors.Join(err, file.Close())
}
