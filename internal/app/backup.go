package app

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"
)

// This file defines the backup settings of an App and the tags that store them. Backups are taken by an agent: a helper instance that has no access
// to the Terraform configuration, and finds out from these tags what to back up.
//
// A type that is "part of Format" is stored on the server, so its JSON must stay compatible.

// Keys of the tags that concern backups.
const (
	// KeyBackup holds an instance's BackupTag, as JSON.
	KeyBackup = TagPrefix + "backup"
	// KeyAgent is set on a backup agent and holds its settings, as JSON.
	KeyAgent = TagPrefix + "agent"
	// KeyResumesPaused is set on a backup agent that resumes instances that were paused for a snapshot, once the deadline of the pause has passed.
	KeyResumesPaused = TagPrefix + "thaws"
	// KeyRestoring is set on a volume from its restore until an apply succeeds. It names the backup that was restored.
	KeyRestoring = TagPrefix + "restoring"
	// KeyDownload is set on a volume that holds a downloaded backup for use as a restore point. It names the App or stack that was backed up.
	KeyDownload = TagPrefix + "download"
	// KeyInBackup is set on a volume of an upstream (an App that another App depends on), and names the App whose backups include the volume. The tag
	// keeps a restore from mistaking the volume for a new one.
	KeyInBackup = TagPrefix + "in-backup"
	// KeyReplays is set on the temporary container in which PostgreSQL runs on a restored backup. It names the App that was backed up.
	KeyReplays = TagPrefix + "replays"
)

// KeyHaltedBackup overrides KeyBackup if the backup settings change while the App has `running = false`, until an apply starts the instance again.
// KeyBackup itself can't be updated then: it is covered by the hashes of the instance's settings, and only a rollout rewrites those hashes.
const KeyHaltedBackup = TagPrefix + "halted-backup"

// BackupPoint returns the restore point name for the backup with the given ID.
func BackupPoint(id string) string { return "backup." + id }

// BackupID is the inverse of BackupPoint. It returns "" for any other restore point. The names can't be confused, because App names have no dot.
func BackupID(point string) string {
	if id, ok := strings.CutPrefix(point, BackupPoint("")); ok {
		return id
	}
	return ""
}

// Backup holds the backup settings of an App. The zero value means that the App is not backed up.
type Backup struct {
	To       string        `json:"to"`                  // name of a homelabops_backup resource
	MaxPause time.Duration `json:"max_pause,omitempty"` // how long a backup may pause the App; 0 for the default
	Scope
}

// BackupTag holds the information that a backup agent needs and can't read from the instance itself. Its JSON names are part of Format.
type BackupTag struct {
	Backup
	Image  string  `json:"image"`            // as the user wrote it
	Source *Source `json:"source,omitempty"` // nil unless the instances form a cluster
}

// Destinations returns the names of all homelabops_backup resources that the App is backed up to.
func (b Backup) Destinations() []string {
	if b.To == "" {
		return nil
	}
	return append([]string{b.To}, b.AlsoTo...)
}

// Text returns the value of KeyBackup.
func (t BackupTag) Text() string {
	text, _ := json.Marshal(t) // can't fail for strings and numbers
	return string(text)
}

// BackupOf returns the BackupTag in an instance's configuration, preferring KeyHaltedBackup to KeyBackup. It returns the zero value if the instance
// is not backed up.
func BackupOf(config map[string]string) (t BackupTag) {
	_ = json.Unmarshal([]byte(cmp.Or(config[KeyHaltedBackup], config[KeyBackup])), &t)
	return t
}
