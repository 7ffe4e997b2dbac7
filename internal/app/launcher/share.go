package launcher

import (
	"slices"
	"strings"
)

// Share is a folder of a NAS. A container can't mount one, so the server does that, and the launcher waits for it. The JSON names are part of
// app.Format.
type Share struct {
	Kind     string `json:"kind"` // NFS, NFS4, CIFS or SMB3
	Host     string `json:"host"`
	Device   string `json:"device"` // as mount(2) takes it
	Path     string `json:"path"`   // in the instance
	ReadOnly bool   `json:"read_only,omitempty"`
	// Options may have a password, so the Settings lack them.
	Options []string `json:"options,omitempty"`
}

// The values of Share.Kind, which are names of file systems.
const (
	NFS  = "nfs"
	NFS4 = "nfs4"
	CIFS = "cifs"
	SMB3 = "smb3"
)

// IsShareKind reports whether a file system is one of these.
func IsShareKind(kind string) bool { return slices.Contains([]string{NFS, NFS4, CIFS, SMB3}, kind) }

// WaitsForShare begins the content of Waiting until the shares are there. The name of the missing one follows.
const WaitsForShare = "share "

// IsNFS reports whether the share has owners of its own. With SMB, the options choose them.
func (s Share) IsNFS() bool { return s.Kind == NFS || s.Kind == NFS4 }

// String returns the name of the share, such as "nas:/export" or "//nas/media".
func (s Share) String() string {
	if strings.HasPrefix(s.Device, ":") {
		return s.Host + s.Device
	}
	return s.Device
}

// Option returns the value of an option; empty if it has none.
func (s Share) Option(name string) string {
	for _, option := range s.Options {
		if value, is := strings.CutPrefix(option, name+"="); is {
			return value
		}
	}
	return ""
}

// WrittenShares describes the shares to which the program can write.
func (o Options) WrittenShares() (all []string) {
	for _, s := range o.Shares {
		if !s.ReadOnly {
			all = append(all, "the share "+s.String())
		}
	}
	return all
}
