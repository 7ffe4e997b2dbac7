// Package logs prints the log of a replica, for the launcher and for the command homelabops.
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

// ErrNoLog means that the instance has no folder with a log.
var ErrNoLog = errors.New("this instance keeps no log. `incus console --show-log` prints the output of its present start, once")

// Print runs the command on a folder. With -f, it calls pause before each further look, and ends if that returns false.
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

// Printer prints each byte of a log once.
type Printer struct {
	out    io.Writer
	folder fs.FS
	read   map[string]position // by the name of the file
	marked string              // the file whose mark was printed last
	open   bool                // the last line has not ended
}

// NewPrinter returns a Printer that has printed nothing yet. The files of the folder must implement io.ReaderAt.
func NewPrinter(out io.Writer, folder fs.FS) *Printer {
	return &Printer{out: out, folder: folder, read: map[string]position{}}
}

// position is how far a file has been read.
type position struct {
	offset int64
	last   []byte // what comes right before it
}

const (
	// endedSize is the size to which a longer file is cut when its run has ended; see package server/logs.
	endedSize = 1 << 20
	lastSize  = 1 << 10
)

type run struct {
	launcher.Run
	file fs.FileInfo
}

// lastWrite orders the runs. In a blue-green rollout, two instances write at the same time, and either may outlive the other.
func (r run) lastWrite() time.Time {
	if r.file.ModTime().Before(r.Start) {
		return r.Start
	}
	return r.file.ModTime()
}

func (p *Printer) list() ([]run, error) {
	entries, err := fs.ReadDir(p.folder, ".")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoLog
	}
	var all []run
	for _, entry := range entries {
		parsed, isRun := launcher.ParseRun(entry.Name())
		if file, gone := entry.Info(); isRun && gone == nil {
			all = append(all, run{parsed, file})
		}
	}
	slices.SortStableFunc(all, func(a, b run) int { return a.lastWrite().Compare(b.lastWrite()) })
	return all, err
}

// content returns a file from an offset on, without what was rotated out. It is empty if a later start has deleted the file.
func (p *Printer) content(r run, offset int64) ([]byte, error) {
	file, err := p.folder.Open(r.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	offset = max(offset, r.file.Size()-2*launcher.LogKept)
	text := make([]byte, r.file.Size()-offset)
	n, err := file.(io.ReaderAt).ReadAt(text, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return bytes.TrimLeft(text[:n], "\x00"), nil
}

// SkipAllBut counts all but the last lines as read. A negative number skips nothing.
func (p *Printer) SkipAllBut(lines int) error {
	if lines < 0 {
		return nil
	}

	all, err := p.list()
	for _, r := range slices.Backward(all) {
		if lines == 0 {
			p.read[r.File] = position{offset: r.file.Size()}
			continue
		}
		text, err := p.content(r, 0)
		if err != nil {
			return err
		}
		rotated := r.file.Size() - int64(len(text))
		for ; lines > 0 && len(text) > 0; lines-- {
			text = text[:bytes.LastIndexByte(text[:len(text)-1], '\n')+1]
		}
		if len(text) > 0 {
			p.read[r.File] = position{offset: rotated + int64(len(text))}
		}
	}
	return err
}

// after returns what a file has got since it was read.
func (p *Printer) after(r run, at position) ([]byte, error) {
	switch size := r.file.Size(); {
	case size == at.offset:
		return nil, nil
	case size == endedSize && len(at.last) > 0:
		text, err := p.content(r, 0)
		if found := bytes.LastIndex(text, at.last); found >= 0 {
			text = text[found+len(at.last):]
		}
		return text, err
	case size == endedSize:
		return p.content(r, min(at.offset, size))
	case size < at.offset: // the file was emptied
		return p.content(r, 0)
	}
	return p.content(r, at.offset)
}

// PrintNew prints what the log has got since the last call.
func (p *Printer) PrintNew() error {
	all, err := p.list()
	for _, r := range all {
		at, seen := p.read[r.File]
		text, err := p.after(r, at)
		if err != nil {
			return err
		}
		last := slices.Concat(at.last, text[max(len(text)-lastSize, 0):])
		p.read[r.File] = position{r.file.Size(), last[max(len(last)-lastSize, 0):]}
		if seen && len(text) == 0 {
			continue
		}
		if err := p.print(r, text); err != nil {
			return err
		}
	}
	return err
}

func (p *Printer) print(r run, text []byte) error {
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) // the console is a terminal
	if p.marked != r.File {
		mark := r.Mark() + "\n"
		if p.open {
			mark = "\n" + mark
		}
		text = append([]byte(mark), text...)
	}
	p.marked = r.File
	p.open = !bytes.HasSuffix(text, []byte("\n"))
	_, err := p.out.Write(text)
	return err
}
