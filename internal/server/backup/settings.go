// Package backup contains the code that the provider shares with the backup agent: the agent's settings, the status of backups, the description of a
// backup's contents, and the calls that control an agent.
//
// The agent is a container that runs restic on a schedule. Package operation/install creates one agent per node for each homelabops_backup resource,
// and its program is guest/agent/backups (built as guest/agent). The agent learns what to back up from the tags (Incus configuration keys) of other
// instances, and records the results in the configuration of its own instance.
//
// The unit of a backup is an "owner": a stack, an App or a single instance. Package recovery restores backups.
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
	API          = "127.0.0.1:8443" // a proxy device forwards this address to the Incus API
	LocalFolder  = "/repository"    // mount point of a repository that is in a folder of the server
	SourceFolder = "/backup"        // the data to back up is mounted below it, at <owner>/<volume>
	TargetFolder = "/restore"       // the volumes and folders to restore into are mounted below it
)

// Settings is the configuration of an agent, which is stored as JSON in the tag app.KeyAgent. Its JSON names are part of app.Format, the versioned
// format of everything that the provider stores.
type Settings struct {
	Format        int            `json:"format"`
	Name          string         `json:"name"`
	Repository    string         `json:"repository"`
	Schedule      string         `json:"schedule"`
	TimeZone      string         `json:"time_zone,omitempty"`
	Keep          map[string]int `json:"keep,omitempty"` // retention policy; the key "daily" sets restic's --keep-daily, and so on
	Project       string         `json:"project"`
	LockProject   string         `json:"lock_project"`      // the Incus project that stores the provider's locks
	Instance      string         `json:"instance"`          // name of the agent's instance
	Address       string         `json:"address"`           // address at which the Incus server listens
	Server        string         `json:"server"`            // fingerprint of the server's certificate
	Certificate   string         `json:"certificate"`       // fingerprint of the agent's client certificate
	ProgramDigest string         `json:"program,omitempty"` // digest of the agent's program; empty for an agent of the earlier release b3915cf7
	Check         Check          `json:"check,omitzero"`
	UploadLimit   uint64         `json:"upload_limit,omitempty"` // in KiB per second; 0 means unlimited
}

// Check configures the periodic `restic check` of the repository.
type Check struct {
	Every   time.Duration `json:"every"`
	Percent int           `json:"percent"` // share of the repository's data that each check reads
	// ReadsAllUpTo is the size in bytes up to which a repository is read completely, whatever Percent says.
	ReadsAllUpTo int64 `json:"reads_all_up_to,omitempty"`
}

// Secrets is the content of SecretsFile. The monitor, an agent that sends alerts about unhealthy workloads, uses the same format.
type Secrets struct {
	Settings    Settings          `json:"settings"`
	Variables   map[string]string `json:"variables"` // environment variables
	Files       map[string]string `json:"files"`     // digests of the secret files as they were written; nil for an agent of release b3915cf7
	PingURL     string            `json:"ping_url,omitempty"`
	NotifyURL   string            `json:"notify_url,omitempty"` // only used by a monitor
	NewURLs     []string          `json:"new_urls,omitempty"`   // names of a monitor's URL arguments that the previous monitor did not have
	Certificate string            `json:"certificate"`          // the agent's client certificate for the Incus API; Settings.Certificate is its fingerprint
	Key         string            `json:"key"`                  // the private key of Certificate
	MustExist   bool              `json:"must_exist,omitempty"` // a previous agent has used this repository, so it must exist already
}

// Folder returns the path of the repository if it is in a folder of the server, or "" for a remote repository.
func (s Settings) Folder() string {
	if folder := strings.TrimPrefix(s.Repository, "local:"); strings.HasPrefix(folder, "/") {
		return folder
	}
	return ""
}

// Origin returns a short hash that identifies the server and the project. It tells this agent's backups apart from those of other servers or
// projects, which may use the same repository and the same owner names, for example after a trial restore.
func (s Settings) Origin() string {
	return fmt.Sprintf("%.4x", sha256.Sum256([]byte(s.Server+s.Project)))
}
