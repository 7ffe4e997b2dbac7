package app

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"
)

// Keys of the tags about backups.
const (
	KeyBackup    = TagPrefix + "backup"    // a BackupTag, as JSON
	KeyAgent     = TagPrefix + "agent"     // for the agent of a backup: its settings, as JSON
	KeyThaws     = TagPrefix + "thaws"     // for such an agent: it ends each temporary.Freeze at its deadline
	KeyRestoring = TagPrefix + "restoring" // for volumes: the backup that has filled it, until an apply succeeds
	KeyDownload  = TagPrefix + "download"  // for volumes that hold a backup as a restore point: whose backup it is
	KeyInBackup  = TagPrefix + "in-backup" // for volumes of an upstream: the App with which it is backed up. No restore takes it for a new volume.
)

// KeyHaltedBackup counts in place of KeyBackup, from a change of the backup during `running = false` until an apply has started the instance.
// KeyBackup is a part of the instance's hashes, which only a rollout changes.
const KeyHaltedBackup = TagPrefix + "halted-backup"

// BackupPoint returns the name that a backup has as a restore point.
func BackupPoint(id string) string { return "backup." + id }

// BackupID undoes BackupPoint. It returns "" for other restore points: the name of an App has no dot.
func BackupID(point string) string {
	if id, is := strings.CutPrefix(point, BackupPoint("")); is {
		return id
	}
	return ""
}

// Backup says how an App is backed up. The zero value is no backup.
type Backup struct {
	To       string        `json:"to"`
	MaxPause time.Duration `json:"max_pause,omitempty"` // 0 for the default
	Scope
}

// BackupTag tells an agent what it can't see on an instance. Its JSON names are part of Format.
type BackupTag struct {
	Backup
	Image  string  `json:"image"`            // as the user wrote it
	Source *Source `json:"source,omitempty"` // nil unless the instances form a cluster
}

// Destinations returns the names of all its homelabops_backup.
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

// BackupOf reads KeyHaltedBackup or KeyBackup. It returns the zero value if an instance has no backup.
func BackupOf(config map[string]string) (t BackupTag) {
	_ = json.Unmarshal([]byte(cmp.Or(config[KeyHaltedBackup], config[KeyBackup])), &t)
	return t
}
