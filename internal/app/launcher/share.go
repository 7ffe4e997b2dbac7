package launcher

import (
	"slices"
	"strings"
)

// Share is an NFS or SMB mount, typically from a NAS. A container can't mount one itself, so the server mounts it, and the launcher waits for it
// before starting the program. The JSON names are part of app.Format.
type Share struct {
	Kind     string `json:"kind"` // NFS, NFS4, CIFS or SMB3
	Host     string `json:"host"`
	Device   string `json:"device"` // the source argument of mount(2)
	Path     string `json:"path"`   // mount point in the instance
	ReadOnly bool   `json:"read_only,omitempty"`
	// Options are the mount options. They may contain a password, so they are left out when the Share is stored in the Settings.
	Options []string `json:"options,omitempty"`
}

// The values of Share.Kind, which are names of file systems.
const (
	NFS  = "nfs"
	NFS4 = "nfs4"
	CIFS = "cifs"
	SMB3 = "smb3"
)

// IsShareKind reports whether kind is a valid value of Share.Kind.
func IsShareKind(kind string) bool { return slices.Contains([]string{NFS, NFS4, CIFS, SMB3}, kind) }

// WaitsForShare is written to the file WaitingFile while a share is not mounted yet, followed by the name of that share.
const WaitsForShare = "share "

// IsNFS reports whether the share uses NFS. Files on NFS have their own owners, whereas with SMB the mount options determine the owner.
func (s Share) IsNFS() bool { return s.Kind == NFS || s.Kind == NFS4 }

// String returns the name of the share, such as "nas:/export" or "//nas/media".
func (s Share) String() string {
	if strings.HasPrefix(s.Device, ":") { // an NFS source without its host, such as ":/export"
		return s.Host + s.Device
	}
	return s.Device
}

// Option returns the value of the mount option name, or "" if the option is missing or has no value.
func (s Share) Option(name string) string {
	for _, option := range s.Options {
		if value, ok := strings.CutPrefix(option, name+"="); ok {
			return value
		}
	}
	return ""
}

// WrittenShares returns a phrase for messages, such as "the share nas:/export", for each share that the program can write to.
func (o Options) WrittenShares() (all []string) {
	for _, s := range o.Shares {
		if !s.ReadOnly {
			all = append(all, "the share "+s.String())
		}
	}
	return all
}
