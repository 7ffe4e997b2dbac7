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
	// Digest depends only on the source and on the release of Go, because tools/launcher leaves out paths and the state of Git.
	// It is not that of the packed file, which depends on the machine's gzip.
	Digest string
}

// For returns the build for an architecture of Incus.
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

// unpack returns nothing if there is no such build.
func (p *Packed) unpack(architecture string) ([]byte, error) {
	if placeholders {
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
