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

// source reads the files of a project, within its folders and limits.
type source struct {
	root     string   // the folder of the configuration
	folders  []string // in which files may be read, without symbolic links
	given    []string // the names under which Input.Contents are read
	contents map[string][]byte
	size     int
	private  []privateValue

	lacksFile bool // a file that the project needs does not exist
}

func newSource(in Input) (*source, error) {
	root, err := filepath.Abs(in.Root)
	if err != nil {
		return nil, err
	}
	s := &source{root: root, folders: []string{Resolved(root)}, contents: map[string][]byte{}}
	for _, file := range in.Files {
		s.folders = append(s.folders, filepath.Dir(Resolved(under(root, file))))
	}
	for _, file := range in.EnvFiles {
		s.folders = append(s.folders, Resolved(under(root, file)))
	}

	for n, text := range in.Contents {
		name := fmt.Sprintf("contents[%d]", n)
		if len(text) > MaxFileSize {
			return nil, &Error{name, fmt.Sprintf("it is larger than the limit of %d MiB", MaxFileSize>>20)}
		}
		s.given = append(s.given, name)
		s.contents[under(root, name)] = []byte(text)
	}
	return s, nil
}

// under returns the absolute form of a path that may be relative to a folder.
func under(folder, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(folder, path)
}

// Resolved follows the symbolic links in the part of a path that exists.
func Resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(Resolved(parent), filepath.Base(path))
	}
	return path
}

// shown returns a path as messages write it.
func (s *source) shown(path string) string {
	if relative, err := filepath.Rel(s.root, path); err == nil {
		return filepath.ToSlash(relative)
	}
	return path
}

// allow returns an error for a path outside the project's folders.
func (s *source) allow(path string) error {
	target := Resolved(path)
	if slices.ContainsFunc(s.folders, func(folder string) bool {
		relative, err := filepath.Rel(folder, target)
		return err == nil && filepath.IsLocal(relative)
	}) {
		return nil
	}
	return fmt.Errorf("%s is outside the folder of the configuration, and outside the folders of `files`. Move it into one of them", s.shown(path))
}

type missingError struct{ path string }

func (e missingError) Error() string { return "the file " + e.path + " does not exist" }
func (missingError) Unwrap() error   { return fs.ErrNotExist }

// read returns the content of a file that has at most limit bytes.
func (s *source) read(path string, limit int) ([]byte, error) {
	if content, known := s.contents[path]; known && len(content) <= limit {
		return content, nil
	}
	if err := s.allow(path); err != nil {
		return nil, err
	}
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		s.lacksFile = s.lacksFile || filepath.Base(path) != ".env" // which is optional
		return nil, missingError{s.shown(path)}
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular(): // opening a pipe would block
		return nil, fmt.Errorf("%s is not a regular file", s.shown(path))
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
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB", s.shown(path), limit>>20)
	case s.size > MaxTotalSize || len(s.contents) >= MaxFiles:
		return nil, fmt.Errorf("with %s, the stack exceeds the limit of %d files and %d MiB", s.shown(path), MaxFiles, MaxTotalSize>>20)
	}
	s.contents[path] = content
	return content, nil
}

// text reads a Compose file or an env file. The result is UTF-8 without a byte order mark, and has the line ends of Unix.
func (s *source) text(path string) ([]byte, error) {
	content, err := s.read(path, MaxFileSize)
	if err != nil {
		return nil, err
	}
	if content, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), content); err != nil {
		return nil, &Error{s.shown(path), err.Error()}
	}
	content = []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(content)))
	for n, line := range bytes.Split(content, []byte("\n")) {
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, &Error{fmt.Sprintf("%s:%d", s.shown(path), n+1), "the text is not UTF-8. Save the file as UTF-8"}
		}
	}
	return content, nil
}

// mentions reports whether any file that was read contains a text.
func (s *source) mentions(text string) bool {
	for _, content := range s.contents {
		if bytes.Contains(bytes.ReplaceAll(content, []byte{0}, nil), []byte(text)) { // UTF-16 has zeros between the letters
			return true
		}
	}
	return false
}

// digest returns a hash of values that JSON can encode. It keeps bytes that are not UTF-8 apart only in a []byte.
func digest(values ...any) string {
	text, err := json.Marshal(values)
	if err != nil { // YAML has numbers that JSON lacks, such as .inf
		text = fmt.Append(nil, values...)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}
