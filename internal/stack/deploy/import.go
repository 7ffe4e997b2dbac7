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

// Import fills a volume that doesn't exist yet.
type Import struct {
	Volume renderer.Volume
	From   string // a local tar file, or a folder of the server
	// Inside is the folder of the volume that it fills; empty for all. It follows any import of the whole volume.
	Inside string
	// Needs has the folders of the volume that must get files.
	Needs []Folder
	// Top is the entry of adopt_folders. If that has any file, From may be empty or missing, as the folder of a new service is.
	Top string
	// Stopped is set if the copy must wait until the services have stopped. Exists is then set if a failed update has left the volume.
	Stopped, Exists bool
}

var archiveName = regexp.MustCompile(`(?i)\.(tar|tar\.gz|tgz)$`)

// IsArchive reports whether the source of an Import is a tar file.
func IsArchive(from string) bool { return archiveName.MatchString(from) }

// ImportAll carries out all imports or none. Data from different moments would not fit together.
func (s Stack) ImportAll(ctx context.Context, e *rollout.Engine) (warnings app.Warnings, err error) {
	if len(s.Imports) == 0 {
		return nil, nil
	}
	at, err := e.HostLike(ctx, s.Services)
	if err != nil {
		return nil, err
	}
	partials := map[string]volume.Partial{}
	for _, i := range s.Imports {
		if i.Exists {
			continue
		}
		p := e.Volumes(nil).PartialOf(i.Volume, inventory.Location{Pool: cmp.Or(i.Volume.Common.Pool, at.Root()["pool"]), Node: at.Node})
		p.Config[app.KeyImported] = s.originOf(e, p.Final)
		if i.Stopped {
			p.Config[app.KeyImporting] = "true"
		}
		partials[p.Final] = p
	}
	volumes := slices.SortedFunc(maps.Values(partials), func(a, b volume.Partial) int { return cmp.Compare(a.Final, b.Final) })
	err = e.Volumes(nil).FillAll(ctx, volumes, func() error {
		for _, i := range s.Imports {
			if i.Stopped {
				if err := i.checkSource(ctx, e, at); err != nil {
					return err
				}
				continue
			}
			p := partials[i.Volume.Common.Name()]
			copied, err := i.copyTo(ctx, e, at, p.Pool, p.Name())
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

// originOf returns the value of app.KeyImported for a volume.
func (s Stack) originOf(e *rollout.Engine, name string) string {
	var all []string
	for _, i := range s.Imports {
		if i.Volume.Common.Name() == name {
			all = append(all, fmt.Sprintf("from %s at %s", i.From, e.Clock.Now().UTC().Format(time.RFC3339)))
		}
	}
	return strings.Join(all, ", and ")
}

// copyTo fills the volume that has a name now.
func (i Import) copyTo(ctx context.Context, e *rollout.Engine, at toolbox.Host, pool, name string) (*copying, error) {
	c := &copying{Import: i, log: e.Instances().Log}
	err := toolbox.Use(ctx, e.Instances(), at.WithVolume(pool, name), func(tools *toolbox.Toolbox) error { return c.run(ctx, tools) })
	if err != nil && c.progress.Unreadable != "" {
		err = fmt.Errorf("could not read %q: %w. Change its owner. Or run `tar -C %s --xattrs -cf data.tar .` as root, and import that file",
			c.progress.Unreadable, ErrOwner, shellquote.Join(i.From))
	}
	return c, i.explain(err)
}

// tags returns those of a volume that takes the place of a folder.
func (c *copying) tags() map[string]string {
	if c.Volume.Common.Folder == "" || c.Inside != "" {
		return nil
	}
	return map[string]string{app.KeyAdopted: c.Volume.Common.Folder, app.KeyLastWrite: strconv.FormatInt(c.progress.Newest, 10)}
}

// ErrOwner means that no container can read a file of a folder.
var ErrOwner = errors.New("its user or group is beyond the IDs that a container has")

// warnings names what the volume lacks.
func (c *copying) warnings() (all app.Warnings) {
	if c.progress.Entries == 0 {
		all = append(all, app.Warningf("Check the import", "%s is empty or missing, so volume %s starts empty.",
			c.From, c.Volume.Common.Name()))
	}
	if n := c.progress.Devices; n > 0 {
		all = append(all, app.Warningf("Check the import", "%d device files of %s were left out.", n, c.From))
	}
	if n := c.progress.Unlinked; n > 0 {
		all = append(all, app.Warningf("Hard links became copies", "%d files of %s have a hard link outside that folder. "+
			"In volume %s, they are copies, which take %s.", n, c.From, c.Volume.Common.Name(), humanize.IBytes(uint64(c.progress.UnlinkedBytes))))
	}
	if n := c.progress.Beyond; n > 0 {
		all = append(all, app.Warningf("Owners were not imported", "%d files and folders of %s, such as %q, have a user or "+
			"a group beyond the IDs that a container has. In volume %s, 65534 takes the place of such an owner, and an ACL with such an ID is left out. "+
			"Set their owners and rights inside the service.", n, c.From, c.progress.BeyondNames, c.Volume.Common.Name()))
	}
	return all
}

func (i Import) explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s, for volume %s: %w", i.From, i.Volume.Common.Name(), retry.ExplainCancel(err))
}

// copying is an Import under way.
type copying struct {
	Import
	log      func(ctx context.Context, message string, fields map[string]any)
	progress launcher.Progress
}

func (c *copying) run(ctx context.Context, tools *toolbox.Toolbox) error {
	tool, streams := launcher.Copy, incus.ExecPost{}
	if IsArchive(c.From) {
		file, err := os.Open(c.From)
		if err != nil {
			return err
		}
		defer file.Close()
		tool, streams.Stream = launcher.Unpack, file
	} else if err := c.mountSource(ctx, tools); errors.Is(err, toolbox.ErrMissing) && c.Top != "" {
		return c.startEmpty(ctx, tools)
	} else if err != nil {
		return err
	}
	if err := c.clearTarget(ctx, tools); err != nil {
		return err
	}

	c.log(ctx, fmt.Sprintf("import %s into volume %s", c.From, c.Volume.Common.Name()), app.IsStep())
	reports, output := io.Pipe()
	streams.Output = output
	go func() {
		_, err := tools.Run(ctx, tool, toolbox.VolumePath+c.Inside, streams)
		output.CloseWithError(err)
	}()
	lines := bufio.NewScanner(reports)
	for lines.Scan() {
		if json.Unmarshal(lines.Bytes(), &c.progress) == nil {
			c.log(ctx, c.String(), app.IsProgress())
		}
	}
	if err := lines.Err(); err != nil {
		return err
	}

	if c.progress.Entries == 0 {
		return c.checkEmpty(ctx, tools)
	}
	return c.checkNeeds(ctx, tools)
}

// clearTarget deletes the files of the image, of an earlier attempt, or those that Docker has hidden below another volume.
func (i Import) clearTarget(ctx context.Context, tools *toolbox.Toolbox) error {
	if !i.Stopped && i.Inside == "" {
		return nil
	}

	for _, tool := range []string{launcher.Mkdir, launcher.Clear} {
		if _, err := tools.Run(ctx, tool, toolbox.VolumePath+i.Inside, incus.ExecPost{}); err != nil {
			return err
		}
	}
	return nil
}

// checkNeeds returns the Refusal of the first of Needs that has got no files.
func (i Import) checkNeeds(ctx context.Context, tools *toolbox.Toolbox) error {
	for _, folder := range i.Needs {
		answer, err := tools.Run(ctx, launcher.Empty, path.Join(toolbox.VolumePath, folder.Path), incus.ExecPost{})
		if err != nil {
			return err
		}
		if answer == launcher.Empty {
			return folder.Refusal
		}
	}
	return nil
}

// startEmpty takes the place of the copy of a missing folder. On a block device, even a new volume has lost+found, which initdb refuses.
func (i Import) startEmpty(ctx context.Context, tools *toolbox.Toolbox) error {
	if err := i.checkEmpty(ctx, tools); err != nil {
		return err
	}

	_, err := tools.Run(ctx, launcher.Clear, toolbox.VolumePath, incus.ExecPost{})
	return err
}

// checkEmpty returns an error unless a source may be without files.
func (i Import) checkEmpty(ctx context.Context, tools *toolbox.Toolbox) error {
	if i.Top == "" {
		return errors.New("it is empty. If it is a dataset or a share, mount it. To start without data, remove import_from")
	}

	empty, err := tools.IsEmpty(ctx, i.Top)
	if empty || errors.Is(err, toolbox.ErrMissing) {
		return fmt.Errorf("%s is empty or missing. If it is a disk or a dataset, mount it. To start without data, put any file into it", i.Top)
	}
	return err
}

// mountSource mounts the folder read-only, with the file systems below it.
func (i Import) mountSource(ctx context.Context, tools *toolbox.Toolbox) error {
	found, err := tools.Inspect(ctx, i.From)
	if err != nil {
		return err
	}
	if !found.Folder && i.Top != "" {
		return errors.New("it is not a folder. Name the other folders one by one in adopt_folders, or mount it with :ro")
	}
	if !found.Folder {
		return errors.New("it is not a folder. The name of a tar file must end with .tar, .tar.gz or .tgz")
	}
	for _, f := range found.FileSystems {
		source := path.Join(i.From, f.Path)
		if !f.Maps {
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

func (c *copying) String() string {
	size := humanize.IBytes(uint64(c.progress.Bytes))
	if c.progress.Total > 0 {
		size += " of " + humanize.IBytes(uint64(c.progress.Total))
	}
	return fmt.Sprintf("volume %s has %s, in %d files and folders", c.Volume.Common.Name(), size, c.progress.Entries)
}
