package recovery

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file keeps a copy (backup.from) of a PostgreSQL database from acting as the original. A subscription of the copy would consume the original's
// replication slot, so that the original misses rows, and a job of pg_cron would run twice.
//
// The settings go into postgresql.auto.conf before the volume gets its name. So they hold from the first start, whether the database belongs to a stack,
// a single server or a Patroni cluster, and standbys inherit them.

const (
	autoConf = "postgresql.auto.conf"
	// subscriptionsFile holds the catalog pg_subscription. It is empty if there are no subscriptions, and has another name after VACUUM FULL.
	subscriptionsFile = "6100"
	// dataDepth is how many folders below the root of a volume a database is looked for. The official image uses 18/docker.
	dataDepth = 3
	// manyEntries is the size from which a folder is taken for one of documents or media, whose subfolders are not searched.
	manyEntries = 50
)

// volumeFiles is implemented by incus.VolumeEditor.
type volumeFiles interface {
	List(folder string) ([]fs.FileInfo, error)
	Read(name string) (string, error)
	Append(name, text string) error
}

// quietCopies turns off the subscriptions and scheduled jobs of all PostgreSQL databases in the volumes.
func (j *Job) quietCopies(ctx context.Context, volumes []volume.Partial) error {
	for _, p := range volumes {
		var off []string
		err := j.Engine.Volumes(nil).EditPartial(ctx, p, func(files incus.VolumeEditor) (err error) {
			off, err = quietDatabases(files, "/", dataDepth)
			return err
		})
		if err != nil {
			return fmt.Errorf("could not look for subscriptions of PostgreSQL in volume %s: %w", p.FinalName, err)
		}
		if len(off) > 0 {
			j.warn("The copy doesn't act as the original", "PostgreSQL in volume %s has subscriptions or scheduled jobs, which %s turns off with: %s. "+
				"If the copy needs its own, first detach it from the original's publishers with ALTER SUBSCRIPTION … DISABLE and SET (slot_name = NONE). "+
				"Then run ALTER SYSTEM RESET for these settings on each server, and restart it.", p.FinalName, autoConf, strings.Join(off, ", "))
		}
	}
	return nil
}

// quietDatabases searches a folder and its subfolders, and returns the settings that it has added.
func quietDatabases(files volumeFiles, folder string, depth int) (added []string, err error) {
	entries, err := files.List(folder)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(entries, isFile("PG_VERSION")) && slices.ContainsFunc(entries, isFile(autoConf)) {
		return quietDatabase(files, folder, entries)
	}

	for _, entry := range entries {
		if entry.IsDir() && depth > 0 && (len(entries) < manyEntries || folder == "/") {
			more, err := quietDatabases(files, path.Join(folder, entry.Name()), depth-1)
			if err != nil {
				return nil, err
			}
			added = append(added, more...)
		}
	}
	return added, nil
}

func quietDatabase(files volumeFiles, folder string, entries []fs.FileInfo) (added []string, err error) {
	catalogs, err := files.List(path.Join(folder, "global"))
	if err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(catalogs, isFile(subscriptionsFile)); at < 0 || catalogs[at].Size() > 0 {
		added = append(added, "max_logical_replication_workers = 0")
	}

	// postmaster.opts has the command line of the last start.
	var settings strings.Builder
	for _, name := range []string{"postgresql.conf", autoConf, "postmaster.opts"} {
		if slices.ContainsFunc(entries, isFile(name)) {
			text, err := files.Read(path.Join(folder, name))
			if err != nil {
				return nil, err
			}
			settings.WriteString(text)
		}
	}
	if strings.Contains(settings.String(), "pg_cron") {
		added = append(added, "cron.launch_active_jobs = off")
	}

	if len(added) == 0 {
		return nil, nil
	}
	return added, files.Append(path.Join(folder, autoConf), "\n"+strings.Join(added, "\n")+"\n")
}

func isFile(name string) func(fs.FileInfo) bool {
	return func(entry fs.FileInfo) bool { return entry.Name() == name && entry.Mode().IsRegular() }
}
