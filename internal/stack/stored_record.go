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

// summary holds what a plan needs to know about an existing service. It is part of the service's record and is also saved in Terraform's private
// state, so it contains only digests of the values in the Compose files. Its JSON names are part of app.Format.
type summary struct {
	Name           string            `json:"name"`
	Order          int               `json:"order"` // position in the start order
	Image          string            `json:"image"`
	Version        string            `json:"version,omitempty"`
	SecretsVersion string            `json:"secrets,omitempty"` // secrets_wo_version, if it uses a secret
	ImageInfo      compose.Image     `json:"facts"`             // the metadata of the image
	KeyDigests     map[string]string `json:"keys"`              // a short digest of each Compose key's value
	Volumes        []string          `json:"volumes,omitempty"`
	NamedVolumes   map[string]string `json:"named,omitempty"` // maps the Docker names of named volumes to their Incus names
	// SourceDigests holds a short digest of each file that the service refers to. It is nil in records from earlier releases.
	SourceDigests map[string]string `json:"sources,omitzero"`
	// AdoptedFolders maps the name of a volume to the server folder that it has replaced.
	AdoptedFolders map[string]string `json:"adopted,omitempty"`
	// SharedFolders lists the service's folders in shared storage.
	SharedFolders []string `json:"shared,omitempty"`
	// SharedNamed maps the Docker names of named volumes in shared storage to their folders.
	SharedNamed map[string]string `json:"shared_named,omitempty"`
	// OwnsShare is set if the service writes to a network share or to shared storage, and no second instance may do so at the same time.
	OwnsShare bool `json:"owns_share,omitempty"`
	// Bridge is the network of the service's instances.
	Bridge network.Bridge `json:"bridge,omitzero"`
	// These fields duplicate other parts of the record. While the instance's node is offline, only the summary in the private state can be read.
	HasFixedAddresses bool     `json:"addressed,omitempty"` // each replica has a fixed address
	HasStaticAddress  bool     `json:"static,omitempty"`    // it gets that address without DHCP
	HasPooledDNS      bool     `json:"pooled,omitempty"`    // the service's names resolve to all replicas
	HasSpareIPs       bool     `json:"spare,omitempty"`     // each replica has a second address, for a new instance beside the old one
	SpansCluster      bool     `json:"spans,omitempty"`     // all nodes can reach the service
	OpenPorts         []string `json:"open,omitempty"`      // the published ports that other machines can reach, as "protocol/port"
}

// record is the provider's description of a service. It is stored on the service's instances under app.KeyArguments, so it is written and rolled back
// together with them.
type record struct {
	Format    int      `json:"format"`
	Arguments string   `json:"arguments"` // the stack's arguments, for `terraform import`
	Digest    string   `json:"digest"`    // digest of the Compose project
	Summary   summary  `json:"summary"`
	Aliases   []string `json:"aliases"`
	// Access is empty in a record of release 4a513180.
	Access network.Access `json:"access,omitzero"`
	// Services lists all services of the stack, so that a service which has lost its instances is noticed.
	Services []string `json:"services,omitempty"`
	// CopiedDigests holds the digest of each file that was copied from a local folder, keyed by volume and path.
	CopiedDigests map[string]map[string]string `json:"copied,omitempty"`
	// PrivatePaths lists the copied paths that other users cannot read, keyed by volume.
	PrivatePaths map[string][]string `json:"private,omitempty"`
	// EnvFileVars lists the names of the variables that came from the .env file.
	EnvFileVars []string `json:"env,omitempty"`
	// Config is the service's configuration at its last apply. It is only trusted if rendering it results in the hashes that the instance is tagged with.
	Config storedConfig `json:"config"`
}

const recordPrefix = "stack:"

// shortDigests shortens each digest to four characters. That is enough to tell which key has changed, but too little to identify a password.
func shortDigests(keys map[string]string) map[string]string {
	all := map[string]string{}
	for key, digest := range keys {
		all[key] = digest[:4]
	}
	return all
}

// newRecord builds the record for a service with the configuration want. order is the service's position in the start order.
func (b appBuilder) newRecord(s compose.Service, order int, image compose.Image, want plan.DesiredState) *record {
	r := &record{
		Format: app.Format, Digest: b.Project.Digest, CopiedDigests: map[string]map[string]string{}, Config: storeConfig(want),
		Aliases: slices.Concat(s.Aliases, s.Containers),
		Summary: summary{Name: s.Name, Order: order, Image: want.App.Image, Version: want.App.Version, ImageInfo: image, KeyDigests: shortDigests(s.Keys)},
	}
	r.Summary.SecretsVersion = want.App.SecretsVersion
	r.Summary.SourceDigests = shortDigests(s.Sources)
	r.Summary.NamedVolumes = map[string]string{}
	r.Summary.AdoptedFolders = map[string]string{}

	r.Summary.OwnsShare = len(want.App.Container.Options.WrittenShares()) > 0 && !s.Deploy.SharesSafely
	r.Summary.OwnsShare = r.Summary.OwnsShare || len(b.exclusiveVolumes(s, want.App)) > 0
	r.Summary.SharedFolders = want.App.Container.Options.SharedFolders()
	r.Summary.SharedNamed = map[string]string{}
	for _, v := range want.App.Container.Options.SharedVolumes {
		if named := b.Project.Volume(b.keyOfShared(v)).Named; named != "" {
			r.Summary.SharedNamed[named] = v.Folder
		}
	}

	r.EnvFileVars = b.Project.Env.Sets
	r.PrivatePaths = map[string][]string{}

	r.Access = b.networkAccess(s)
	r.Summary.Bridge = b.bridges[want.App.Name]
	r.Summary.HasFixedAddresses = r.Access.HasFixedAddress
	r.Summary.HasStaticAddress = r.Access.HasStaticAddress
	r.Summary.HasPooledDNS = r.Access.HasPooledNames
	r.Summary.HasSpareIPs = r.Access.HasSpareAddress
	r.Summary.SpansCluster = r.Access.SpansNodes
	r.Summary.OpenPorts = openPorts(want.App.Ports)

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
			r.Summary.NamedVolumes[v.Common.Named] = name
		}
		if v.Common.Folder != "" {
			r.Summary.AdoptedFolders[name] = v.Common.Folder
		}
		if paths := compose.PrivatePaths(v.Common); len(paths) > 0 {
			r.PrivatePaths[name] = paths
		}
		if len(v.Common.Files) > 0 {
			r.CopiedDigests[name] = map[string]string{}
		}
		for _, f := range v.Common.Files {
			r.CopiedDigests[name][f.Path] = f.Digest()
		}
	}
	return r
}

// encode serializes the record as gzipped JSON in base64, preceded by recordPrefix.
func (r *record) encode() string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	if err := json.NewEncoder(w).Encode(r); err != nil || w.Close() != nil {
		panic(fmt.Sprintf("stack: a record can't be written as JSON: %v", err)) // can't happen: it has only strings, numbers and addresses
	}
	return recordPrefix + base64.RawStdEncoding.EncodeToString(packed.Bytes())
}

// parseRecord decodes the result of record.encode. It returns nil without an error if text is not a valid record, for example after a manual edit.
// The only possible error is app.ErrNewerFormat.
func parseRecord(text string) (*record, error) {
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.RawStdEncoding, strings.NewReader(strings.TrimPrefix(text, recordPrefix))))
	if err != nil {
		return nil, nil
	}
	var r record
	const maxRecordBytes = 4 * compose.MaxExpansion // limits decompression to a multiple of the largest allowed Compose file
	err = json.NewDecoder(io.LimitReader(unpacked, maxRecordBytes)).Decode(&r)
	if newer := app.CheckFormat("the record of a service", r.Format); newer != nil || err != nil {
		return nil, newer
	}
	return &r, nil
}
