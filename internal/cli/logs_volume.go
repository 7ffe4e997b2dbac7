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

// replicaLog reads a replica's log from its log volume, which outlives the instances. The connection is kept open between reads, because Incus syncs
// the storage pool after each connection.
//
// It implements fs.FS, through which printer reads the log files.
type replicaLog struct {
	volume     logs.Volume
	label      string
	isFollowed bool // the replica still exists and is being followed

	tree      incus.Tree    // the SFTP connection to the volume; zero while closed
	printer   *runs.Printer // copies new lines from the volume, which has one file per start of the service, to text
	unprinted bytes.Buffer  // read, but not printed yet
	lastRead  time.Time     // last successful read; zero once an outage has been reported
}

func newReplicaLog(volume logs.Volume, label string) *replicaLog {
	l := &replicaLog{volume: volume, label: label, lastRead: time.Now()}
	l.printer = runs.NewPrinter(&l.unprinted, l)
	return l
}

// read appends the log's new lines to l.text, connecting first if necessary. If tail is not negative, it reads only that many lines from the end.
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

// shouldReportOutage reports whether the log has been unreadable for outageReportDelay. It returns true only once per outage.
func (l *replicaLog) shouldReportOutage() bool {
	if l.lastRead.IsZero() || time.Since(l.lastRead) < outageReportDelay {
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
