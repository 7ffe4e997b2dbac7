//go:build linux

package transfer

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Unpack extracts a tar file, which may be compressed with gzip, into the folder target. It calls report regularly with its progress.
func Unpack(archive io.Reader, target string, report func(launcher.Progress)) error {
	w := newWriter(target, report)
	switch err := w.unpack(bufio.NewReaderSize(archive, chunkSize)); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("the tar file is cut off: %w", err)
	case errors.Is(err, tar.ErrHeader), errors.Is(err, gzip.ErrChecksum):
		return fmt.Errorf("it is damaged, or no tar file: %w", err)
	case err != nil:
		return err
	}
	return w.finish()
}

func (w *writer) unpack(buffered *bufio.Reader) (err error) {
	var plain io.Reader = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
		if plain, err = gzip.NewReader(buffered); err != nil {
			return err
		}
	}

	for entries := tar.NewReader(noEOFReader{plain}); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(paddingChecker{}, plain) // read to the end, where gzip verifies its checksum
			return err
		}
		if err == nil && h.Typeflag != tar.TypeXGlobalHeader {
			err = w.add(h, entries)
		}
		if err != nil {
			return err
		}
	}
}

// noEOFReader turns io.EOF into io.ErrUnexpectedEOF. Package tar would otherwise accept a file that is cut off between two entries, and lacks the
// end-of-archive marker.
type noEOFReader struct{ io.Reader }

func (e noEOFReader) Read(p []byte) (int, error) {
	n, err := e.Reader.Read(p)
	switch {
	case !errors.Is(err, io.EOF):
		return n, err
	case n > 0:
		return n, nil
	}
	return 0, io.ErrUnexpectedEOF
}

// paddingChecker is a writer that accepts only zeros. Anything else after the end of an archive is data that would be lost.
type paddingChecker struct{}

func (paddingChecker) Write(p []byte) (int, error) {
	for _, b := range p {
		if b != 0 {
			return 0, fmt.Errorf("%w: there is data after the end of the archive", tar.ErrHeader)
		}
	}
	return len(p), nil
}
