// Package backup has what the provider and the agent of a homelabops_backup share: the settings, the tags and the content of a backup.
//
// The agent (guest/agent/backups, built as guest/agent) runs beside restic in a container, which operation/install sets up. It finds its work in the
// tags of instances, and writes the outcomes to tags of its own instance. Package recovery brings backups back.
package backup

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
)

// Paths and addresses in the agent's container.
const (
	Program      = "/usr/local/bin/backup"
	SecretsFile  = "/etc/homelab-ops/backup.json"
	API          = "127.0.0.1:8443" // a proxy device connects it to the server
	LocalFolder  = "/repository"    // of a repository on the server
	SourceFolder = "/backup"        // a backup has <owner>/<volume> below it
	TargetFolder = "/restore"
)

// Settings are the value of app.KeyAgent. Their JSON names are part of app.Format.
type Settings struct {
	Format      int            `json:"format"`
	Name        string         `json:"name"`
	Repository  string         `json:"repository"`
	Schedule    string         `json:"schedule"`
	TimeZone    string         `json:"time_zone,omitempty"`
	Keep        map[string]int `json:"keep,omitempty"` // by the word after --keep- in restic
	Project     string         `json:"project"`
	LockProject string         `json:"lock_project"`
	Instance    string         `json:"instance"`
	Address     string         `json:"address"`           // at which the server listens
	Server      string         `json:"server"`            // fingerprint of the server's certificate
	Certificate string         `json:"certificate"`       // fingerprint of the agent's
	Program     string         `json:"program,omitempty"` // digest of the agent; empty for one of b3915cf7
	Check       Check          `json:"check,omitzero"`
	Clusters    bool           `json:"clusters,omitempty"`     // the agent knows app.Source; an earlier one would freeze all members
	UploadLimit uint64         `json:"upload_limit,omitempty"` // in KiB per second; 0 for none
}

// Check says how the repository is checked. The zero value is never.
type Check struct {
	Every   time.Duration `json:"every"`
	Percent int           `json:"percent"` // of the data that one check reads
}

// Secrets is the content of SecretsFile.
type Secrets struct {
	Settings    Settings          `json:"settings"`
	Variables   map[string]string `json:"variables"`
	Files       map[string]string `json:"files"` // digests of the secret files as they were written; nil for an agent of b3915cf7
	PingURL     string            `json:"ping_url,omitempty"`
	NotifyURL   string            `json:"notify_url,omitempty"` // only for a monitor
	NewURLs     []string          `json:"new_urls,omitempty"`   // the arguments of a monitor whose URLs its predecessor lacked
	Certificate string            `json:"certificate"`
	Key         string            `json:"key"`
	MustExist   bool              `json:"must_exist,omitempty"` // an earlier agent has had this repository
}

// Folder returns the path of a repository on the server; empty for one elsewhere.
func (s Settings) Folder() string {
	if folder := strings.TrimPrefix(s.Repository, "local:"); strings.HasPrefix(folder, "/") {
		return folder
	}
	return ""
}

// Origin identifies the server and the project. Others may use the same repository and the same names, for example after a trial restore.
func (s Settings) Origin() string {
	return fmt.Sprintf("%.4x", sha256.Sum256([]byte(s.Server+s.Project)))
}
