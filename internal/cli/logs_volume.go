package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	runs "github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/logs"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/logs"
)

// replicaLog reads a log from its volume, which outlives the instances. It stays connected, because Incus syncs the pool after each connection.
type replicaLog struct {
	volume   logs.Volume
	label    string
	isWanted bool

	tree     incus.Tree
	printer  *runs.Printer
	text     bytes.Buffer // read, but not printed yet
	lastRead time.Time    // zero after isNewlyLost
}

func newReplicaLog(volume logs.Volume, label string) *replicaLog {
	l := &replicaLog{volume: volume, label: label, lastRead: time.Now()}
	l.printer = runs.NewPrinter(&l.text, l)
	return l
}

// read adds the new lines to l.text, or only the last ones unless tail is negative.
func (l *replicaLog) read(ctx context.Context, server *incus.Client, tail int) (err error) {
	if l.isClosed() {
		l.tree, err = server.OpenTree(ctx, incus.FileTree{Pool: l.volume.Pool, Volume: l.volume.Name})
	}
	if err == nil {
		err = cmp.Or(l.printer.SkipAllBut(tail), l.printer.PrintNew())
	}
	if err != nil {
		l.close()
		return fmt.Errorf("could not read the log of %s: %w", l.label, err)
	}

	l.lastRead = time.Now()
	return nil
}

// isNewlyLost reports true once for each outage.
func (l *replicaLog) isNewlyLost() bool {
	if l.lastRead.IsZero() || time.Since(l.lastRead) < logPatience {
		return false
	}
	l.lastRead = time.Time{}
	return true
}

func (l *replicaLog) isClosed() bool { return l.tree.Client == nil }

func (l *replicaLog) close() {
	if !l.isClosed() {
		l.tree.Close()
	}
	l.tree = incus.Tree{}
}

// Open implements fs.FS.
func (l *replicaLog) Open(name string) (fs.File, error) { return l.tree.Open(path.Join("/", name)) }

// ReadDir implements fs.ReadDirFS.
func (l *replicaLog) ReadDir(name string) (entries []fs.DirEntry, err error) {
	all, err := l.tree.ReadDir(path.Join("/", name))
	for _, info := range all {
		entries = append(entries, fs.FileInfoToDirEntry(info))
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	return entries, err
}
