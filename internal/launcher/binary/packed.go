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

// Packed is the builds of one of the provider's larger programs. Their files are built/<Name>-<architecture>.gz.
type Packed struct {
	Files embed.FS
	Name  string
	What  string // for a message

	loaded sync.Map // each build is unpacked once
}

// Program is a build.
type Program struct {
	Content string
	// Digest depends only on the source and on the release of Go, because tools/launcher --all leaves out paths and the state of Git.
	// It is not that of the packed file, which depends on the machine's gzip.
	Digest string
}

// For returns the build for an architecture of Incus.
func (p *Packed) For(architecture string) (Program, error) {
	load, _ := p.loaded.LoadOrStore(architecture, sync.OnceValues(func() (Program, error) { return p.unpack(architecture) }))
	return load.(func() (Program, error))()
}

func (p *Packed) unpack(architecture string) (Program, error) {
	packed, err := p.Files.ReadFile("built/" + p.Name + "-" + Builds[architecture] + ".gz")
	if err != nil {
		return Program{}, fmt.Errorf("this build of the provider has no %s for %s. `make install` builds it for x86_64 and ARM", p.What, architecture)
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return Program{}, err
	}
	content, err := io.ReadAll(unpacked)
	if err != nil {
		return Program{}, err
	}
	return Program{Content: string(content), Digest: fmt.Sprintf("%x", sha256.Sum256(content))}, nil
}
