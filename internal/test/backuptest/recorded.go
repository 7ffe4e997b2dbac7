package backuptest

import (
	"encoding/json"
	"path"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// AddRecorded adds a backup that a real agent has made, given its entry in `restic snapshots --json` and its manifest. The files of the backup are not
// recorded, so data stands in for them: it becomes the data of each volume in the manifest, and each server folder gets a file "/rows" that contains
// data.Content.
func (r *Repository) AddRecorded(entry, manifest []byte, data incustest.VolumeData) error {
	var listed struct {
		ID       string    `json:"short_id"`
		Time     time.Time `json:"time"`
		Hostname string    `json:"hostname"`
		Tags     []string  `json:"tags"`
		Summary  struct {
			Files int `json:"total_files_processed"`
		} `json:"summary"`
	}
	if err := json.Unmarshal(entry, &listed); err != nil {
		return err
	}
	var m backup.Manifest
	if err := json.Unmarshal(manifest, &m); err != nil {
		return err
	}

	s := Snapshot{
		ID: listed.ID, Owner: listed.Hostname, Time: listed.Time, Tags: listed.Tags, Volumes: map[string]incustest.VolumeData{},
		folder: path.Join(backup.SourceFolder, listed.Hostname), manifest: manifest, filesRead: listed.Summary.Files,
	}
	for _, v := range m.Volumes {
		s.Volumes[v.Folder] = data
	}
	for _, f := range m.Folders {
		s.Volumes[f.Folder] = incustest.VolumeData{}.With(map[string]string{"/rows": data.Content})
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.snapshots = append(r.snapshots, s)
	return nil
}
