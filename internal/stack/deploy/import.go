package deploy

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/toolbox"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file fills new volumes with existing data (import_from and adopt_folders). The copy runs in a toolbox, a temporary container that mounts the volume
// and the source. import_stopped.go handles the imports that must wait until the services have stopped.
//
// To adopt a folder means to replace a bind mount of that server folder with a volume that holds a copy of its files.

// Import describes data to copy into a new volume.
type Import struct {
	Volume renderer.Volume
	From   string // the source: a local tar file, or a folder on the server
	// Subfolder is the target folder within the volume; empty means the whole volume. An import with Subfolder runs after any import of the whole volume.
	Subfolder string
	// NeededFolders lists the folders of the volume that must contain files after the import.
	NeededFolders []Folder
	// AdoptRoot is the entry of adopt_folders that From belongs to, if any. As long as AdoptRoot contains a file, which shows that its disk is mounted, From
	// may be empty or missing. That is normal for the folder of a new service.
	AdoptRoot string
	// WaitsForStop is set if the copy must wait until the services have stopped. VolumeExists is set in addition if a failed update already created the volume.
	WaitsForStop, VolumeExists bool
}

var archiveName = regexp.MustCompile(`(?i)\.(tar|tar\.gz|tgz)$`)

// IsArchive reports whether the source of an Import is a tar file.
func IsArchive(from string) bool { return archiveName.MatchString(from) }

// ImportAll creates and fills the volumes of the imports. If one import fails, it keeps none of the volumes, because data that was copied at different
// times would be inconsistent. For an import with WaitsForStop, it only checks the source and creates an empty volume.
func (s Stack) ImportAll(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	if len(s.Imports) == 0 {
		return nil, nil
	}
	host, err := e.ToolboxHostFor(ctx, s.Services)
	if err != nil {
		return nil, err
	}

	partials := map[string]volume.Partial{} // the volumes under their temporary names, keyed by final name
	for _, imp := range s.Imports {
		if imp.VolumeExists {
			continue
		}
		// Volume.Common describes a volume of the stack. Without a pool of its own, it goes into the pool of the root disk.
		p := e.Volumes(nil).PartialOf(imp.Volume, inventory.Location{Pool: cmp.Or(imp.Volume.Common.Pool, host.Root()["pool"]), Node: host.Node})
		p.Config[app.KeyImported] = s.originOf(e, p.FinalName)
		if imp.WaitsForStop {
			p.Config[app.KeyImporting] = "true"
		}
		partials[p.FinalName] = p
	}

	volumes := slices.SortedFunc(maps.Values(partials), func(a, b volume.Partial) int { return cmp.Compare(a.FinalName, b.FinalName) })
	// FillAll creates the volumes, calls the function, and gives them their final names only if it succeeds.
	err = e.Volumes(nil).FillAll(ctx, volumes, func() error {
		for _, imp := range s.Imports {
			if imp.WaitsForStop {
				if err := imp.checkSource(ctx, e, host); err != nil {
					return err
				}
				continue
			}
			p := partials[imp.Volume.Common.Name()]
			copied, err := imp.copyTo(ctx, e, host, p.Pool, p.Name())
			if err != nil {
				return err
			}
			maps.Copy(p.Config, copied.tags())
			warnings = append(warnings, copied.warnings()...)
		}
		return nil
	})
	return warnings, err
}

// originOf returns the value of the tag app.KeyImported, which records from where and when the named volume was imported.
func (s Stack) originOf(e *rollout.Engine, name string) string {
	var all []string
	for _, i := range s.Imports {
		if i.Volume.Common.Name() == name {
			all = append(all, fmt.Sprintf("from %s at %s", i.From, e.Clock.Now().UTC().Format(time.RFC3339)))
		}
	}
	return strings.Join(all, ", and ")
}

// copyTo copies the source into a volume. name is the volume's current name, which may be a temporary one.
func (i Import) copyTo(ctx context.Context, e *rollout.Engine, host toolbox.Host, pool, name string) (*importJob, error) {
	c := &importJob{Import: i, log: e.Instances().Log}
	err := toolbox.Use(ctx, e.Instances(), host.WithVolume(pool, name), func(tools *toolbox.Toolbox) error { return c.run(ctx, tools) })
	if err != nil && c.progress.Unreadable != "" {
		err = fmt.Errorf("could not read %q: %w. Change its owner. Or run `tar -C %s --xattrs -cf data.tar .` as root, and import that file",
			c.progress.Unreadable, ErrOwner, shellquote.Join(i.From))
	}
	return c, i.wrapError(err)
}

// tags returns the tags for a volume that replaces an adopted folder: the folder's path and the time of its newest file. It returns nil for other imports.
func (c *importJob) tags() map[string]string {
	if c.Volume.Common.Folder == "" || c.Subfolder != "" {
		return nil
	}
	return map[string]string{app.KeyAdopted: c.Volume.Common.Folder, app.KeyLastWrite: strconv.FormatInt(c.progress.Newest, 10)}
}

// ErrOwner means that a file can't be imported because no container can read it.
var ErrOwner = errors.New("its user or group is beyond the IDs that a container has")

// warnings returns a warning for each kind of data that could not be copied exactly, and for an empty source.
func (c *importJob) warnings() (all app.Warnings) {
	if c.progress.Entries == 0 {
		all = append(all, app.Warningf("Check the import", "%s is empty or missing, so volume %s starts empty.",
			c.From, c.Volume.Common.Name()))
	}
	if n := c.progress.Devices; n > 0 {
		all = append(all, app.Warningf("Check the import", "%d device files of %s were left out.", n, c.From))
	}
	if n := c.progress.Unlinked; n > 0 { // files that lose a hard link
		all = append(all, app.Warningf("Hard links became copies", "%d files of %s have a hard link outside that folder. "+
			"In volume %s, they are copies, which take %s.", n, c.From, c.Volume.Common.Name(), humanize.IBytes(uint64(c.progress.UnlinkedBytes))))
	}
	if n := c.progress.UnmappedCount; n > 0 { // files whose owner no container can have
		all = append(all, app.Warningf("Owners were not imported", "%d files and folders of %s, such as %q, have a user or "+
			"a group beyond the IDs that a container has. In volume %s, 65534 takes the place of such an owner, and an ACL with such an ID is left out. "+
			"Set their owners and rights inside the service.", n, c.From, c.progress.UnmappedNames, c.Volume.Common.Name()))
	}
	return all
}

// wrapError adds the source and the volume to an error. It returns nil if err is nil.
func (i Import) wrapError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s, for volume %s: %w", i.From, i.Volume.Common.Name(), retry.ExplainCancel(err))
}

// importJob is a running Import.
type importJob struct {
	Import
	log      func(ctx context.Context, message string, fields map[string]any)
	progress launcher.Progress
}

// run copies or unpacks the source into the toolbox's volume, logs the progress, and checks that the expected files have arrived.
func (c *importJob) run(ctx context.Context, tools *toolbox.Toolbox) error {
	tool, streams := launcher.Copy, incus.ExecPost{}
	if IsArchive(c.From) {
		file, err := os.Open(c.From)
		if err != nil {
			return err
		}
		defer file.Close()
		tool, streams.Stream = launcher.Unpack, file
	} else if err := c.mountSource(ctx, tools); errors.Is(err, toolbox.ErrMissing) && c.AdoptRoot != "" {
		return c.startEmpty(ctx, tools)
	} else if err != nil {
		return err
	}
	if err := c.clearTarget(ctx, tools); err != nil {
		return err
	}

	// The tool reports its progress as one JSON object per line.
	c.log(ctx, fmt.Sprintf("import %s into volume %s", c.From, c.Volume.Common.Name()), app.StepLogFields())
	reports, output := io.Pipe()
	streams.Output = output
	go func() {
		_, err := tools.Run(ctx, tool, toolbox.VolumePath+c.Subfolder, streams)
		output.CloseWithError(err)
	}()
	lines := bufio.NewScanner(reports)
	for lines.Scan() {
		if json.Unmarshal(lines.Bytes(), &c.progress) == nil {
			c.log(ctx, c.String(), app.ProgressLogFields())
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}

	if c.progress.Entries == 0 {
		return c.checkEmptyAllowed(ctx, tools)
	}
	return c.checkNeeds(ctx, tools)
}

// clearTarget empties the target folder in the two cases in which it may already contain files:
//   - With WaitsForStop, the volume was created earlier, and may have files from the image or from an earlier attempt.
//   - With Subfolder, the import of the whole volume may have brought files there that were hidden under another volume in Docker.
func (i Import) clearTarget(ctx context.Context, tools *toolbox.Toolbox) error {
	if !i.WaitsForStop && i.Subfolder == "" {
		return nil
	}

	for _, tool := range []string{launcher.Mkdir, launcher.Clear} {
		if _, err := tools.Run(ctx, tool, toolbox.VolumePath+i.Subfolder, incus.ExecPost{}); err != nil {
			return err
		}
	}
	return nil
}

// checkNeeds returns the Refusal of the first folder in NeededFolders that is empty after the import.
func (i Import) checkNeeds(ctx context.Context, tools *toolbox.Toolbox) error {
	for _, folder := range i.NeededFolders {
		answer, err := tools.Run(ctx, launcher.Empty, path.Join(toolbox.VolumePath, folder.Path), incus.ExecPost{})
		if err != nil {
			return err
		}
		if answer == launcher.Empty { // the tool prints its own name for "yes"
			return folder.Refusal
		}
	}
	return nil
}

// startEmpty handles a missing source folder by leaving the volume empty. It clears the volume, because on a block device even a new volume contains
// lost+found, which PostgreSQL's initdb rejects.
func (i Import) startEmpty(ctx context.Context, tools *toolbox.Toolbox) error {
	if err := i.checkEmptyAllowed(ctx, tools); err != nil {
		return err
	}

	_, err := tools.Run(ctx, launcher.Clear, toolbox.VolumePath, incus.ExecPost{})
	return err
}

// checkEmptyAllowed returns an error unless the source is allowed to be empty or missing. That is only the case below an entry of adopt_folders
// that contains files.
func (i Import) checkEmptyAllowed(ctx context.Context, tools *toolbox.Toolbox) error {
	if i.AdoptRoot == "" {
		return errors.New("it is empty. If it is a dataset or a share, mount it. To start without data, remove import_from")
	}

	empty, err := tools.IsEmpty(ctx, i.AdoptRoot)
	if empty || errors.Is(err, toolbox.ErrMissing) {
		return fmt.Errorf("%s is empty or missing. If it is a disk or a dataset, mount it. To start without data, put any file into it", i.AdoptRoot)
	}
	return err
}

// mountSource mounts the source folder, and the file systems below it, read-only in the toolbox.
func (i Import) mountSource(ctx context.Context, tools *toolbox.Toolbox) error {
	found, err := tools.Inspect(ctx, i.From)
	if err != nil {
		return err
	}
	if !found.IsFolder && i.AdoptRoot != "" {
		return errors.New("it is not a folder. Name the other folders one by one in adopt_folders, or mount it with :ro")
	}
	if !found.IsFolder {
		return errors.New("it is not a folder. The name of a tar file must end with .tar, .tar.gz or .tgz")
	}

	for _, f := range found.FileSystems {
		source := path.Join(i.From, f.Path)
		if !f.CanIDMap { // the file system has no ID-mapped mounts, which "shift" needs
			return fmt.Errorf("the owners in %s can't be read, because Incus can't map its file system (%s) here. "+
				"Run `tar -C %s --xattrs -cf data.tar .` as root, and import that file", source, f.Kind, shellquote.Join(i.From))
		}
		device := map[string]string{"source": source, "path": path.Join(launcher.Source, f.Path), "shift": "true", "readonly": "true"}
		if _, err := tools.Mount(ctx, device); err != nil {
			return err
		}
	}
	return nil
}

// String describes the progress for the log.
func (c *importJob) String() string {
	size := humanize.IBytes(uint64(c.progress.Bytes))
	if c.progress.Total > 0 {
		size += " of " + humanize.IBytes(uint64(c.progress.Total))
	}
	return fmt.Sprintf("volume %s has %s, in %d files and folders", c.Volume.Common.Name(), size, c.progress.Entries)
}
