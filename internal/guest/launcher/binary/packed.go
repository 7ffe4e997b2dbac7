package binary

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io"
	"sync"
)

// Packed holds the compressed executables of one of the larger programs that the provider embeds, such as the agent. There is one file for each
// architecture, named built/<Name>-<GOARCH>.gz.
type Packed struct {
	Files embed.FS
	Name  string
	What  string // describes the program in error messages

	loaded sync.Map // cache by architecture, so that each executable is decompressed only once
}

// Program is a decompressed executable.
type Program struct {
	Content string
	// Digest is the SHA-256 of Content. It depends only on the source code and the Go version, because tools/launcher leaves out paths and Git information.
	// A digest of the compressed file would also depend on the build machine's gzip.
	Digest string
}

// For returns the executable for an Incus architecture, or an error if the provider was built without it.
func (p *Packed) For(architecture string) (Program, error) {
	load, _ := p.loaded.LoadOrStore(architecture, sync.OnceValues(func() (Program, error) { return p.load(architecture) }))
	return load.(func() (Program, error))()
}

func (p *Packed) load(architecture string) (Program, error) {
	content, err := p.unpack(architecture)
	if err != nil {
		return Program{}, err
	}
	if len(content) == 0 {
		return Program{}, fmt.Errorf("this build of the provider has no %s for %s. `make install` builds it for x86_64 and ARM", p.What, architecture)
	}
	return Program{Content: string(content), Digest: fmt.Sprintf("%x", sha256.Sum256(content))}, nil
}

// unpack decompresses the executable for an architecture. It returns no content and no error if there is none.
func (p *Packed) unpack(architecture string) ([]byte, error) {
	if usesPlaceholders { // only in tests
		return []byte(placeholder(p.Name, architecture)), nil
	}

	packed, _ := p.Files.ReadFile("built/" + p.Name + "-" + Builds[architecture] + ".gz") // fails only if it is missing
	if packed == nil {
		return nil, nil
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(unpacked)
}
