package stack

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// summary describes a service for a plan. Private state has it, so it contains no values from the files.
// Its JSON names are part of app.Format.
type summary struct {
	Name    string            `json:"name"`
	Order   int               `json:"order"` // position in the order of start
	Image   string            `json:"image"`
	Version string            `json:"version,omitempty"`
	Secrets string            `json:"secrets,omitempty"` // secrets_wo_version, if it uses a secret
	Facts   compose.Image     `json:"facts"`
	Keys    map[string]string `json:"keys"` // see shortDigests
	Volumes []string          `json:"volumes,omitempty"`
	Named   map[string]string `json:"named,omitempty"` // the name of each named volume in Incus, by its name in Docker
	// Sources has the shortDigests of compose.Service.Sources. It is nil in the record of an earlier release.
	Sources map[string]string `json:"sources,omitzero"`
	// Adopted has the folder of the server whose place a volume has taken, by the name of the volume.
	Adopted map[string]string `json:"adopted,omitempty"`
	// Shared has the folders of its volumes in shared storage.
	Shared []string `json:"shared,omitempty"`
	// SharedNamed is Named for those, with their folders.
	SharedNamed map[string]string `json:"shared_named,omitempty"`
	// OwnsShare is set if it writes to a share, and no second instance may.
	OwnsShare bool `json:"owns_share,omitempty"`
	// Level is the level at which the files were read. Releases up to bb7b1b59 store only the three flags; see the methods level and setLevel.
	Level    compose.Level `json:"level,omitempty"`
	Options  bool          `json:"options,omitempty"`
	Strict   bool          `json:"strict,omitempty"`
	Restarts bool          `json:"restarts,omitempty"`
	// Bridge is the network of its instances.
	Bridge network.Bridge `json:"bridge,omitzero"`
	// These repeat what the record has, because no apply can read that while its node is offline. See network.Access and openPorts.
	Addressed bool     `json:"addressed,omitempty"`
	Pooled    bool     `json:"pooled,omitempty"`
	Spare     bool     `json:"spare,omitempty"`
	Spans     bool     `json:"spans,omitempty"`
	Open      []string `json:"open,omitempty"`
}

// record is stored on the instances of a service, in app.KeyArguments. It is written and rolled back with them.
type record struct {
	Format    int      `json:"format"`
	Arguments string   `json:"arguments"` // of the stack, for an import
	Digest    string   `json:"digest"`    // of the project
	Summary   summary  `json:"summary"`
	Aliases   []string `json:"aliases"`
	// Access is empty as long as the stack ignores its networks.
	Access network.Access `json:"access,omitzero"`
	// Services has the names of all services of the stack, so that one without instances is missed.
	Services []string `json:"services,omitempty"`
	// Copied has the digest of each file that was copied from a folder, by volume and path.
	Copied map[string]map[string]string `json:"copied,omitempty"`
	// Private has the copied paths that other users can't read, by volume.
	Private map[string][]string `json:"private,omitempty"`
	// Env has the names of the variables from .env.
	Env []string `json:"env,omitempty"`
	// Config counts only if it gives the hashes that the instance has.
	Config storedConfig `json:"config"`
}

const recordPrefix = "stack:"

// shortDigests shortens the digests of a service's keys. They still tell which key has changed, but don't identify a password.
func shortDigests(keys map[string]string) map[string]string {
	all := map[string]string{}
	for key, digest := range keys {
		all[key] = digest[:4]
	}
	return all
}

func (b blueprint) newRecord(s compose.Service, order int, facts compose.Image, want plan.DesiredState) *record {
	r := &record{
		Format: app.Format, Digest: b.Project.Digest, Copied: map[string]map[string]string{}, Config: storeConfig(want),
		Aliases: slices.Concat(s.Aliases, s.Containers),
		Summary: summary{Name: s.Name, Order: order, Image: want.App.Image, Version: want.App.Version, Facts: facts, Keys: shortDigests(s.Keys)},
	}
	r.Summary.Secrets = want.App.SecretsVersion
	r.Summary.Sources = shortDigests(s.Sources)
	r.Summary.Named = map[string]string{}
	r.Summary.Adopted = map[string]string{}
	r.Summary.OwnsShare = len(want.App.Container.Options.WrittenShares()) > 0 && !s.Deploy.SharesSafely
	r.Summary.OwnsShare = r.Summary.OwnsShare || len(b.exclusiveVolumes(s, want.App)) > 0
	r.Summary.Shared = want.App.Container.Options.SharedFolders()
	r.Summary.SharedNamed = map[string]string{}
	for _, v := range want.App.Container.Options.Shared {
		if named := b.Project.Volume(b.keyOfShared(v)).Named; named != "" {
			r.Summary.SharedNamed[named] = v.Folder
		}
	}
	r.Summary.setLevel(b.level)
	r.Env = b.Project.Env.Sets
	r.Private = map[string][]string{}

	r.Access = b.access(s)
	r.Summary.Bridge = b.bridges[want.App.Name]
	r.Summary.Addressed = r.Access.Addressed
	r.Summary.Pooled = r.Access.Pooled
	r.Summary.Spare = r.Access.Spare
	r.Summary.Spans = r.Access.Spans
	r.Summary.Open = openPorts(want.App.Ports)

	for _, other := range b.Project.Services {
		r.Services = append(r.Services, other.Name)
	}

	for _, v := range want.App.Volumes {
		if v.Common == nil {
			continue
		}
		name := v.Common.Name()
		r.Summary.Volumes = append(r.Summary.Volumes, name)
		if v.Common.Named != "" {
			r.Summary.Named[v.Common.Named] = name
		}
		if v.Common.Folder != "" {
			r.Summary.Adopted[name] = v.Common.Folder
		}
		if paths := compose.PrivatePaths(v.Common); len(paths) > 0 {
			r.Private[name] = paths
		}
		if len(v.Common.Files) > 0 {
			r.Copied[name] = map[string]string{}
		}
		for _, f := range v.Common.Files {
			r.Copied[name][f.Path] = f.Digest()
		}
	}
	return r
}

func (r *record) text() string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if err := json.NewEncoder(w).Encode(r); err != nil || w.Close() != nil {
		panic(fmt.Sprintf("stack: a record can't be written as JSON: %v", err)) // can't happen: it has only strings, numbers and addresses
	}
	return recordPrefix + base64.RawStdEncoding.EncodeToString(packed.Bytes())
}

// parseRecord returns nil if the text is no record, as after a change by hand. The only error is app.ErrNewerFormat.
func parseRecord(text string) (*record, error) {
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.RawStdEncoding, strings.NewReader(strings.TrimPrefix(text, recordPrefix))))
	if err != nil {
		return nil, nil
	}
	var r record
	err = json.NewDecoder(io.LimitReader(unpacked, 4*compose.MaxExpansion)).Decode(&r)
	if newer := app.CheckFormat("the record of a service", r.Format); newer != nil || err != nil {
		return nil, newer
	}
	return &r, nil
}
