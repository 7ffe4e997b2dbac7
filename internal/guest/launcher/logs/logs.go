// Package logs prints the log of a replica, for the launcher's subcommand `logs` and for the homelabops command.
//
// A log is a folder with one file for each run, the time from one start of an instance until it stops. A file can lose its beginning in two ways while it
// is followed. During the run, the launcher punches a hole at the beginning of a long file: the old output then reads as zeros, and offsets stay valid.
// When the run has ended, the server "cuts" the file down to its last cutSize bytes, which shifts all offsets.
package logs

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// ErrNoLog means that the instance has no log folder.
var ErrNoLog = errors.New("this instance keeps no log. `incus console --show-log` prints the output of its present start, once")

// Print implements the subcommand `logs` with the given arguments, for the log in folder. With -f, it calls pause before each further read, and stops when
// pause returns false.
func Print(out io.Writer, folder string, arguments []string, pause func() bool) error {
	flags := flag.NewFlagSet(launcher.Logs, flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	follow, tail := flags.Bool("f", false, ""), flags.Int("n", -1, "")
	flags.BoolVar(follow, "follow", false, "")
	flags.IntVar(tail, "tail", -1, "")
	if flags.Parse(arguments) != nil || flags.NArg() > 0 {
		return fmt.Errorf("usage: %s %s [-f] [--tail LINES]", launcher.Path, launcher.Logs)
	}

	p := NewPrinter(out, os.DirFS(folder))
	if err := p.SkipAllBut(*tail); err != nil {
		return err
	}
	for {
		if err := p.PrintNew(); err != nil || !*follow || !pause() {
			return err
		}
	}
}

// Printer prints a log incrementally, so that no output is printed twice.
type Printer struct {
	out         io.Writer
	folder      fs.FS
	positions   map[string]position // keyed by file name
	headingFile string              // the file whose heading was printed last
	isMidLine   bool                // the output so far doesn't end with a newline
}

// NewPrinter returns a Printer that has printed nothing yet. The files of the folder must implement io.ReaderAt.
func NewPrinter(out io.Writer, folder fs.FS) *Printer {
	return &Printer{out: out, folder: folder, positions: map[string]position{}}
}

// position is how far a file has been read.
type position struct {
	offset    int64
	lastBytes []byte // the bytes just before offset, used to find the position again after the file was cut
}

const (
	// cutSize is the size to which the server cuts a longer file when its run has ended, keeping the end; see package server/logs.
	cutSize = 1 << 20
	// maxLastBytes is the maximum length of position.lastBytes.
	maxLastBytes = 1 << 10
)

// run is one file of the log.
type run struct {
	launcher.Run
	file fs.FileInfo
}

// lastWrite returns the time by which runs are sorted. The start time would not do: in a blue-green rollout, two instances write at the same time, and
// either may outlive the other.
func (r run) lastWrite() time.Time {
	if r.file.ModTime().Before(r.Start) {
		return r.Start
	}
	return r.file.ModTime()
}

// listRuns returns the runs in the folder, with the most recently written one last.
func (p *Printer) listRuns() ([]run, error) {
	entries, err := fs.ReadDir(p.folder, ".")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoLog
	}
	var all []run
	for _, entry := range entries {
		parsed, isRun := launcher.ParseRun(entry.Name())
		if file, infoErr := entry.Info(); isRun && infoErr == nil {
			all = append(all, run{parsed, file})
		}
	}
	slices.SortStableFunc(all, func(a, b run) int { return a.lastWrite().Compare(b.lastWrite()) })
	return all, err
}

// readFrom returns the content of a run's file from offset on, without the hole at its beginning. It returns nothing if a later start has deleted the file.
func (p *Printer) readFrom(r run, offset int64) ([]byte, error) {
	file, err := p.folder.Open(r.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	// Don't read a huge hole. The launcher extends the hole whenever the output after it reaches about 1.5 times LogKept, so all remaining output is
	// normally within the last 2 times LogKept bytes.
	offset = max(offset, r.file.Size()-2*launcher.LogKept)
	text := make([]byte, r.file.Size()-offset)
	n, err := file.(io.ReaderAt).ReadAt(text, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return bytes.TrimLeft(text[:n], "\x00"), nil
}

// SkipAllBut marks everything except the given number of final lines as read. A negative number skips nothing.
func (p *Printer) SkipAllBut(lines int) error {
	if lines < 0 {
		return nil
	}

	all, err := p.listRuns()
	for _, r := range slices.Backward(all) {
		if lines == 0 {
			p.positions[r.File] = position{offset: r.file.Size()}
			continue
		}
		text, err := p.readFrom(r, 0)
		if err != nil {
			return err
		}
		textStart := r.file.Size() - int64(len(text))
		// Remove the lines that are to be printed from the end of text. What remains of text counts as read.
		for ; lines > 0 && len(text) > 0; lines-- {
			text = text[:bytes.LastIndexByte(text[:len(text)-1], '\n')+1]
		}
		if len(text) > 0 {
			p.positions[r.File] = position{offset: textStart + int64(len(text))}
		}
	}
	return err
}

// readNew returns the output that was added to a run's file after the given position.
func (p *Printer) readNew(r run, at position) ([]byte, error) {
	switch size := r.file.Size(); {
	case size == at.offset:
		return nil, nil
	case size == cutSize && len(at.lastBytes) > 0: // the file was probably cut, which shifts all offsets
		text, err := p.readFrom(r, 0)
		if found := bytes.LastIndex(text, at.lastBytes); found >= 0 {
			text = text[found+len(at.lastBytes):]
		}
		return text, err
	case size == cutSize: // probably cut too, but there are no last bytes to search for
		return p.readFrom(r, min(at.offset, size))
	case size < at.offset: // the file was emptied
		return p.readFrom(r, 0)
	}
	return p.readFrom(r, at.offset)
}

// PrintNew prints the output that was added since the last call.
func (p *Printer) PrintNew() error {
	all, err := p.listRuns()
	for _, r := range all {
		at, seen := p.positions[r.File]
		text, err := p.readNew(r, at)
		if err != nil {
			return err
		}
		last := slices.Concat(at.lastBytes, text[max(len(text)-maxLastBytes, 0):])
		p.positions[r.File] = position{r.file.Size(), last[max(len(last)-maxLastBytes, 0):]}
		if seen && len(text) == 0 {
			continue
		}
		if err := p.print(r, text); err != nil {
			return err
		}
	}
	return err
}

// print writes text, preceded by the run's heading if the previous output came from another run.
func (p *Printer) print(r run, text []byte) error {
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) // the console is a terminal
	if p.headingFile != r.File {
		heading := r.Heading() + "\n"
		if p.isMidLine {
			heading = "\n" + heading
		}
		text = append([]byte(heading), text...)
	}
	p.headingFile = r.File
	p.isMidLine = !bytes.HasSuffix(text, []byte("\n"))
	_, err := p.out.Write(text)
	return err
}
