// Package logs is the launcher's command that prints the log of a replica.
package logs

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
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
	p := &printer{out: out, folder: folder, read: map[string]position{}}
	if *tail >= 0 {
		if err := p.skipAllBut(*tail); err != nil {
			return err
		}
	}
	for {
		if err := p.printNew(); err != nil || !*follow || !pause() {
			return err
		}
	}
}

// printer prints each byte of a log once.
type printer struct {
	out    io.Writer
	folder string
	read   map[string]position // by the name of the file
	marked string              // the file whose mark was printed last
	open   bool                // the last line has not ended
}

// position is how far a file has been read.
type position struct {
	file   fs.FileInfo
	offset int64
}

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

func (p *printer) list() ([]run, error) {
	entries, err := os.ReadDir(p.folder)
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
func (p *printer) content(r run, offset int64) ([]byte, error) {
	file, err := os.Open(filepath.Join(p.folder, r.File))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()

	offset = max(offset, r.file.Size()-2*launcher.LogKept)
	text, err := io.ReadAll(io.NewSectionReader(file, offset, r.file.Size()-offset))
	return bytes.TrimLeft(text, "\x00"), err
}

// skipAllBut counts all but the last lines as read.
func (p *printer) skipAllBut(lines int) error {
	all, err := p.list()
	for _, r := range slices.Backward(all) {
		if lines == 0 {
			p.read[r.File] = position{r.file, r.file.Size()}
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
			p.read[r.File] = position{r.file, rotated + int64(len(text))}
		}
	}
	return err
}

func (p *printer) printNew() error {
	all, err := p.list()
	for _, r := range all {
		at, seen := p.read[r.File]
		switch {
		case seen && !os.SameFile(at.file, r.file): // the run has ended, and its file was shortened
			at.offset = min(at.offset, r.file.Size())
		case at.offset > r.file.Size(): // the file was emptied
			at.offset = 0
		}
		text, err := p.content(r, at.offset)
		if err != nil {
			return err
		}
		p.read[r.File] = position{r.file, r.file.Size()}
		if seen && len(text) == 0 {
			continue
		}
		if err := p.print(r, text); err != nil {
			return err
		}
	}
	return err
}

func (p *printer) print(r run, text []byte) error {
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
