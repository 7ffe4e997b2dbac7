package backups

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// A backup is a snapshot of restic whose host is the owner, with these tags. restic also saves a snapshot if it could not read some files, and an
// append-only server keeps that. So a tag says how many files it must have read. If that can't be known, as for a live folder, a
// snapshot that lacks files gets failedTag afterwards.
const (
	ourTag     = "homelab-ops"
	manualTag  = "manual"
	filesTag   = "files="
	uncounted  = "unknown" // after filesTag
	failedTag  = "homelab-ops-failed"
	originTag  = "origin="
	logsTag    = "logs=" // see backup.Snapshot.Logs
	versionTag = "@"     // between an App and its version
)

func (p *Process) tagsOf(m backup.Manifest, files string) []string {
	tags := []string{ourTag, originTag + p.Settings.Origin(), filesTag + files}
	if p.manual {
		tags = append(tags, manualTag)
	}
	for _, one := range m.Apps {
		if one.Version != "" {
			tags = append(tags, one.Name+versionTag+strings.ReplaceAll(one.Version, ",", "_"))
		}
	}
	return tags
}

// listed is an entry of `restic snapshots --json`.
type listed struct {
	ID       string    `json:"short_id"`
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	Paths    []string  `json:"paths"`
	Tags     []string  `json:"tags"`
	Summary  struct {
		// Their sum is the number of files that the backup has read. In restic 0.18, rewrite changes total_files_processed, but none of these.
		New        int `json:"files_new"`
		Changed    int `json:"files_changed"`
		Unmodified int `json:"files_unmodified"`

		Size  int64 `json:"total_bytes_processed"`
		Added int64 `json:"data_added_packed"`
	} `json:"summary"`
}

// parseSnapshots returns the backups in restic's list, newest first.
func parseSnapshots(text []byte) (all []backup.Snapshot, err error) {
	var entries []listed
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, err
	}
	slices.SortFunc(entries, func(a, b listed) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.rank(), b.rank()), strings.Compare(a.ID, b.ID))
	})
	// An append-only server also keeps the snapshot that had no failedTag yet.
	tagged := slices.DeleteFunc(slices.Clone(entries), func(l listed) bool { return !slices.Contains(l.Tags, failedTag) })
	var after []string
	for _, one := range entries {
		if one.owner() != "" {
			failed := slices.ContainsFunc(tagged, func(other listed) bool { return other.Time.Equal(one.Time) && other.owner() == one.owner() })
			all = append(all, one.backup(failed))
			after = append(after, one.value(afterTag))
		}
	}

	for n, s := range all {
		if s.Complete {
			all[n].Fuller = fullerThan(s, after[n], all)
		}
	}
	return all, nil
}

// rank orders the snapshots of one moment. Without --forget, restic tags the new snapshot and keeps the former one. That one is damaged after a
// repair, and has more files after a rewrite.
func (l listed) rank() int {
	switch {
	case slices.Contains(l.Tags, "repaired"):
		return 0
	case slices.Contains(l.Tags, "rewrite"):
		return 2
	}
	return 1
}

// owner returns whose backup a snapshot is; empty if no agent has made it. No command of restic changes the path of a snapshot.
func (l listed) owner() string {
	if len(l.Paths) != 1 || path.Dir(l.Paths[0]) != backup.SourceFolder {
		return ""
	}
	owner := path.Base(l.Paths[0])
	if owner != l.Hostname && !slices.Contains(l.Tags, ourTag) {
		return ""
	}
	return owner
}

// value returns the rest of the tag with a prefix; empty for none.
func (l listed) value(prefix string) string {
	for _, tag := range l.Tags {
		if value, is := strings.CutPrefix(tag, prefix); is {
			return value
		}
	}
	return ""
}

func (l listed) backup(failed bool) backup.Snapshot {
	s := backup.Snapshot{
		ID: l.ID, Owner: l.owner(), Time: l.Time, Size: l.Summary.Size, Added: l.Summary.Added, Versions: map[string]string{},
		Manual: slices.Contains(l.Tags, manualTag), Failed: failed,
	}
	if s.Owner == l.Hostname && slices.Contains(l.Tags, ourTag) {
		s.Origin = l.value(originTag)
	}
	s.Logs, _ = strconv.ParseInt(l.value(logsTag), 10, 64) // 0 without the tag
	read := l.Summary.New + l.Summary.Changed + l.Summary.Unmodified
	files, err := strconv.Atoi(l.value(filesTag))
	if l.value(filesTag) == uncounted {
		files, err = read, nil
	}
	s.Unverified = !failed && (err != nil || read == 0) // each backup has a manifest
	s.Complete = !failed && !s.Unverified && read == files
	for _, tag := range l.Tags {
		if name, version, is := strings.Cut(tag, versionTag); is {
			s.Versions[name] = version
		}
	}
	return s
}
