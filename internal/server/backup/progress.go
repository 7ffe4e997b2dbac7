package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"github.com/dustin/go-humanize"
)

// ProgressVariable makes a command of Program add the progress of `restic restore` and `restic backup` to its output. An earlier agent ignores it.
const ProgressVariable = "HOMELABOPS_RESTORE_PROGRESS"

// backupProgress matches a line such as "[0:10] 120 files, 1.250 GiB, 0 errors". A backup doesn't count its files first, so there is no total.
var backupProgress = regexp.MustCompile(`^\[[\d:]+\] ([1-9]\d* files,? [\d.]+ \w*B)`)

// progressFilter takes those lines out of an output.
type progressFilter struct {
	tell  func(text string)
	kept  []byte
	begun []byte // the line that has not ended
}

func (f *progressFilter) Write(data []byte) (int, error) {
	for part := range bytes.Lines(data) {
		f.begun = append(f.begun, part...)
		if bytes.HasSuffix(part, []byte("\n")) {
			f.take(f.begun)
			f.begun = nil
		}
	}
	return len(data), nil
}

func (f *progressFilter) take(line []byte) {
	var report struct {
		Type     string `json:"message_type"`
		Total    uint64 `json:"total_bytes"`
		Restored uint64 `json:"bytes_restored"`
	}
	switch read := backupProgress.FindSubmatch(line); {
	case read != nil:
		f.tell("read " + string(read[1]))
	case json.Unmarshal(line, &report) != nil || report.Type == "":
		f.kept = append(f.kept, line...)
	case report.Total > 0:
		f.tell(fmt.Sprintf("restored %s of %s", humanize.IBytes(report.Restored), humanize.IBytes(report.Total)))
	}
}

// Bytes returns the rest of the output.
func (f *progressFilter) Bytes() []byte { return slices.Concat(f.kept, f.begun) }
