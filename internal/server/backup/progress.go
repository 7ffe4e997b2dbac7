package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	"github.com/dustin/go-humanize"
)

// ProgressVariable is the environment variable that makes Program include the progress lines of `restic restore` and `restic backup` in its output.
// Older agents ignore it.
const ProgressVariable = "HOMELABOPS_RESTORE_PROGRESS"

// backupProgress matches a line such as "[0:10] 120 files, 1.250 GiB, 0 errors". A backup doesn't count its files first, so there is no total.
var backupProgress = regexp.MustCompile(`^\[[\d:]+\] ([1-9]\d* files,? [\d.]+ \w*B)`)

// progressFilter is an io.Writer that passes restic's progress lines to a callback, and collects all other output.
type progressFilter struct {
	report      func(text string)
	output      []byte // complete lines that are not progress lines
	partialLine []byte // the last line, until its newline arrives
}

func (f *progressFilter) Write(data []byte) (int, error) {
	for part := range bytes.Lines(data) {
		f.partialLine = append(f.partialLine, part...)
		if bytes.HasSuffix(part, []byte("\n")) {
			f.handleLine(f.partialLine)
			f.partialLine = nil
		}
	}
	return len(data), nil
}

func (f *progressFilter) handleLine(line []byte) {
	var status struct {
		Type     string `json:"message_type"`
		Total    uint64 `json:"total_bytes"`
		Restored uint64 `json:"bytes_restored"`
	}
	// `restic backup` reports its progress as text, and `restic restore` as JSON.
	switch read := backupProgress.FindSubmatch(line); {
	case read != nil:
		f.report("read " + string(read[1]))
	case json.Unmarshal(line, &status) != nil || status.Type == "": // not a message of restic
		f.output = append(f.output, line...)
	case status.Total > 0: // restic's other messages are dropped
		f.report(fmt.Sprintf("restored %s of %s", humanize.IBytes(status.Restored), humanize.IBytes(status.Total)))
	}
}

// Bytes returns the output without the progress lines.
func (f *progressFilter) Bytes() []byte { return slices.Concat(f.output, f.partialLine) }
