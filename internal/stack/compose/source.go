package compose

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// source reads and caches the files of a project. It only reads from the project's own folders, and enforces the limits on the number and size of
// files.
type source struct {
	terraformRoot string            // absolute path of the folder of the Terraform configuration
	allowedPaths  []string          // folders and env files that may be read, with symbolic links resolved
	inlineNames   []string          // made-up file names for the entries of Input.Contents
	contents      map[string][]byte // files read so far, by absolute path
	size          int               // total bytes read from disk
	privateValues []privateValue    // values from the files that must be hidden in messages

	hasMissingFile bool // a file that the project needs does not exist
}

func newSource(in Input) (*source, error) {
	root, err := filepath.Abs(in.Root)
	if err != nil {
		return nil, err
	}
	s := &source{terraformRoot: root, allowedPaths: []string{Resolved(root)}, contents: map[string][]byte{}}
	for _, file := range in.Files {
		s.allowedPaths = append(s.allowedPaths, filepath.Dir(Resolved(absPath(root, file))))
	}
	for _, file := range in.EnvFiles {
		s.allowedPaths = append(s.allowedPaths, Resolved(absPath(root, file)))
	}

	for n, text := range in.Contents {
		name := fmt.Sprintf("contents[%d]", n)
		if len(text) > MaxFileSize {
			return nil, &Error{name, fmt.Sprintf("it is larger than the limit of %d MiB", MaxFileSize>>20)}
		}
		s.inlineNames = append(s.inlineNames, name)
		s.contents[absPath(root, name)] = []byte(text)
	}
	return s, nil
}

// absPath returns path as a clean absolute path. A relative path is resolved against folder.
func absPath(folder, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(folder, path)
}

// Resolved returns path with its symbolic links resolved. Unlike filepath.EvalSymlinks, it accepts a path whose last elements don't exist.
func Resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(Resolved(parent), filepath.Base(path))
	}
	return path
}

// displayPath formats a path for messages, relative to the folder of the Terraform configuration.
func (s *source) displayPath(path string) string {
	if relative, err := filepath.Rel(s.terraformRoot, path); err == nil {
		return filepath.ToSlash(relative)
	}
	return path
}

// checkAllowed returns an error if path, after its symbolic links are resolved, is outside allowedPaths.
func (s *source) checkAllowed(path string) error {
	target := Resolved(path)
	if slices.ContainsFunc(s.allowedPaths, func(folder string) bool {
		relative, err := filepath.Rel(folder, target)
		return err == nil && filepath.IsLocal(relative)
	}) {
		return nil
	}
	return fmt.Errorf("%s is outside the folder of the configuration, and outside the folders of `files`. Move it into one of them", s.displayPath(path))
}

type missingError struct{ path string }

func (e missingError) Error() string { return "the file " + e.path + " does not exist" }
func (missingError) Unwrap() error   { return fs.ErrNotExist }

// read returns the content of a file. It returns an error if the file may not be read, or is larger than limit bytes.
func (s *source) read(path string, limit int) ([]byte, error) {
	if content, known := s.contents[path]; known && len(content) <= limit {
		return content, nil
	}
	if err := s.checkAllowed(path); err != nil {
		return nil, err
	}

	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		s.hasMissingFile = s.hasMissingFile || filepath.Base(path) != ".env" // .env is optional
		return nil, missingError{s.displayPath(path)}
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // opening a pipe would block
		return nil, fmt.Errorf("%s is not a regular file", s.displayPath(path))
	}

	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, int64(limit)+1))
	s.size += len(content)
	switch {
	case err != nil:
		return nil, err
	case len(content) > limit:
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB", s.displayPath(path), limit>>20)
	case s.size > MaxTotalSize || len(s.contents) >= MaxFiles:
		return nil, fmt.Errorf("with %s, the stack exceeds the limit of %d files and %d MiB", s.displayPath(path), MaxFiles, MaxTotalSize>>20)
	}
	s.contents[path] = content
	return content, nil
}

// readText reads a Compose file or an env file, and normalizes it to UTF-8 with Unix line endings and without a byte order mark.
func (s *source) readText(path string) ([]byte, error) {
	content, err := s.read(path, MaxFileSize)
	if err != nil {
		return nil, err
	}
	if content, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), content); err != nil {
		return nil, &Error{s.displayPath(path), err.Error()}
	}
	content = []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(content)))
	for n, line := range bytes.Split(content, []byte("\n")) {
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, &Error{fmt.Sprintf("%s:%d", s.displayPath(path), n+1), "the text is not UTF-8. Save the file as UTF-8"}
		}
	}
	return content, nil
}

// anyFileContains reports whether any file read so far contains text.
func (s *source) anyFileContains(text string) bool {
	for _, content := range s.contents {
		if bytes.Contains(bytes.ReplaceAll(content, []byte{0}, nil), []byte(text)) { // remove NUL bytes, so that UTF-16 files match too
			return true
		}
	}
	return false
}

// digest returns a hash of the JSON encoding of values. Pass binary data as []byte, because JSON replaces invalid UTF-8 in strings, so that different
// strings could get the same hash.
func digest(values ...any) string {
	text, err := json.Marshal(values)
	if err != nil { // YAML has numbers that JSON can't encode, such as .inf
		text = fmt.Append(nil, values...)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}
