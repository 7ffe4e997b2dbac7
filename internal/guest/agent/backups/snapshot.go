package backups

import (
	"cmp"
	"encoding/json"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file defines how backups are labeled in a restic repository, and parses restic's list of snapshots.
//
// A backup is a restic snapshot whose host name is the owner (the stack or App). The existence of a snapshot doesn't prove that it is complete:
// restic also saves one if it could not read some files, and an append-only server doesn't let us delete it. So filesTag records how many files
// restic must have read. If that number can't be known in advance, as for a folder that is in use, an incomplete snapshot gets failedTag afterwards.

// The restic tags of a backup. Those that end in "=" are followed by a value.
const (
	ourTag       = "homelab-ops" // an agent created the snapshot
	manualTag    = "manual"      // created by `backup now`
	filesTag     = "files="      // the expected number of files
	unknownCount = "unknown"     // the value of filesTag if the number is not known
	failedTag    = "homelab-ops-failed"
	originTag    = "origin="    // a hash of the server and the project, because several of them may share a repository
	logsTag      = "logs="      // how many bytes of the backup are a database's write-ahead logs
	momentTag    = "moment="    // the moment of the data, in RFC 3339 format; restic's own time is that of the upload
	lacksTag     = "lacks="     // one entry of backup.Snapshot.Lacks, escaped as in a URL
	recoveredTag = "recovered=" // backup.Snapshot.RecoveredAt, in RFC 3339 format
	versionTag   = "@"          // the separator in tags of the form APP@VERSION
)

// tagsOf returns the tags for a new backup. files is the value of filesTag.
func (p *Process) tagsOf(m backup.Manifest, files string) []string {
	tags := []string{ourTag, originTag + p.Settings.Origin(), filesTag + files, momentTag + m.Time.Format(time.RFC3339Nano)}
	if p.isManual {
		tags = append(tags, manualTag)
	}
	if p.startsLog {
		tags = append(tags, startsLogTag)
	}
	for _, a := range m.Apps {
		if a.Version != "" {
			tags = append(tags, a.Name+versionTag+strings.ReplaceAll(a.Version, ",", "_")) // restic splits tags at commas
		}
	}
	return tags
}

// resticSnapshot is an entry in the output of `restic snapshots --json`.
type resticSnapshot struct {
	ID       string    `json:"short_id"`
	Time     time.Time `json:"time"`
	Hostname string    `json:"hostname"`
	Paths    []string  `json:"paths"`
	Tags     []string  `json:"tags"`
	Summary  struct {
		// The sum of these three is the number of files that the backup read. We don't use total_files_processed, because `restic rewrite` changes it
		// in restic 0.18.
		New        int `json:"files_new"`
		Changed    int `json:"files_changed"`
		Unmodified int `json:"files_unmodified"`

		Size  int64 `json:"total_bytes_processed"`
		Added int64 `json:"data_added_packed"`
	} `json:"summary"`
}

func (r resticSnapshot) filesRead() int {
	return r.Summary.New + r.Summary.Changed + r.Summary.Unmodified
}

// parseSnapshots converts the output of `restic snapshots --json` into backups, newest first, and into the catalogs of the write-ahead logs. It skips
// snapshots that no agent created.
func parseSnapshots(text []byte) (all []backup.Snapshot, logs catalogs, err error) {
	var entries []resticSnapshot
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, nil, err
	}
	for n, entry := range entries {
		if moment := entry.tagTime(momentTag); !moment.IsZero() && moment.Before(entry.Time) { // otherwise the user has set an earlier time with restic
			entries[n].Time = moment.In(entry.Time.Location()) // the retention policy needs the agent's time zone
		}
	}
	slices.SortFunc(entries, func(a, b resticSnapshot) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.rank(), b.rank()), strings.Compare(a.ID, b.ID))
	})

	// Adding failedTag creates a copy of a snapshot, and an append-only server keeps the untagged original too. Both must count as failed.
	failedEntries := slices.DeleteFunc(slices.Clone(entries), func(e resticSnapshot) bool { return !slices.Contains(e.Tags, failedTag) })
	// A backup's baseline is the earlier backup with which its size is compared, to detect a loss of data. afterTag names it.
	var baselines []string // one for each element of all
	for _, entry := range entries {
		if entry.owner() != "" {
			isSameBackup := func(other resticSnapshot) bool { return other.Time.Equal(entry.Time) && other.owner() == entry.owner() }
			failed := slices.ContainsFunc(failedEntries, isSameBackup)
			all = append(all, entry.toSnapshot(failed))
			baselines = append(baselines, entry.tagValue(afterTag))
		}
	}

	// Link each backup that has lost most of its data to the last backup before the loss.
	for n, s := range all {
		if s.Complete {
			all[n].LastBeforeLoss = backupBeforeLoss(s, baselines[n], all)
		}
	}
	logs = catalogsOf(entries, all)
	return logs.withReaches(all), logs, nil
}

// rank orders snapshots that have the same time, best first. Such duplicates arise from `restic repair` and `restic rewrite` without --forget, which
// tag the new snapshot and keep the original. After a repair the original is the damaged one, whereas after a rewrite the original has more files.
func (r resticSnapshot) rank() int {
	switch {
	case slices.Contains(r.Tags, "repaired"):
		return 0
	case slices.Contains(r.Tags, "rewrite"):
		return 2
	}
	return 1
}

// owner returns the stack or App that a snapshot belongs to, or "" if no agent created the snapshot. The name is taken from the snapshot's path,
// because unlike the host name and the tags, no restic command can change the path. A snapshot still counts as an agent's if the user has changed its host
// name or removed ourTag, but not both.
func (r resticSnapshot) owner() string {
	if len(r.Paths) != 1 || path.Dir(r.Paths[0]) != backup.SourceFolder {
		return ""
	}
	owner := path.Base(r.Paths[0])
	if owner != r.Hostname && !slices.Contains(r.Tags, ourTag) {
		return ""
	}
	return owner
}

// tagValue returns the rest of the first tag that starts with prefix, or "" if there is no such tag.
func (r resticSnapshot) tagValue(prefix string) string {
	for _, tag := range r.Tags {
		if value, ok := strings.CutPrefix(tag, prefix); ok {
			return value
		}
	}
	return ""
}

// tagTime returns the time in the tag that starts with prefix, or the zero time if there is no such tag.
func (r resticSnapshot) tagTime(prefix string) time.Time {
	at, _ := time.Parse(time.RFC3339Nano, r.tagValue(prefix))
	return at
}

// toSnapshot converts the entry, and decides from its file counts whether the backup is complete.
func (r resticSnapshot) toSnapshot(failed bool) backup.Snapshot {
	s := backup.Snapshot{
		ID: r.ID, Owner: r.owner(), Time: r.Time, Size: r.Summary.Size, Added: r.Summary.Added, Versions: map[string]string{},
		Manual: slices.Contains(r.Tags, manualTag), Failed: failed, RecoveredAt: r.tagTime(recoveredTag),
		StartsLog: slices.Contains(r.Tags, startsLogTag), Log: decodeTag[backup.Replayable](r, replayableTag),
	}
	// If the user has changed the host name or removed our tag, the backup gets no origin, and so the retention policy never deletes it.
	if s.Owner == r.Hostname && slices.Contains(r.Tags, ourTag) {
		s.Origin = r.tagValue(originTag)
	}
	s.Logs, _ = strconv.ParseInt(r.tagValue(logsTag), 10, 64) // 0 without the tag

	read := r.filesRead()
	files, err := strconv.Atoi(r.tagValue(filesTag))
	if r.tagValue(filesTag) == unknownCount {
		files, err = read, nil
	}
	// A backup is unverified if its file counts were lost, for example through `restic tag --set`.
	s.Unverified = !failed && (err != nil || read == 0) // a real backup contains at least the manifest file
	s.Complete = !failed && !s.Unverified && read == files
	for _, tag := range r.Tags {
		if name, version, isVersion := strings.Cut(tag, versionTag); isVersion {
			s.Versions[name] = version
		}
		if escaped, isLack := strings.CutPrefix(tag, lacksTag); isLack {
			place, _ := url.QueryUnescape(escaped)
			s.Lacks = append(s.Lacks, place)
		}
	}
	return s
}
