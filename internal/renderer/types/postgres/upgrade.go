package postgres

import (
	"context"
	_ "embed"
	"fmt"
	"maps"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/collation"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Directories in the helper, the temporary instance that runs pg_upgrade.
const (
	oldRoot      = "/opt/homelab-ops/old" // binaries of the old version; PostgreSQL locates its other files relative to them
	oldLibraries = oldRoot + "/libraries" // shared libraries that the new image lacks
	workDir      = "/opt/homelab-ops/work"
)

// converter runs pg_upgrade in a temporary helper instance.
type converter struct {
	renderer.Upgrade
	old         shell // runs upgrade.sh on the old primary
	root, owner shell // run upgrade.sh in the helper instance, as root and as PostgreSQL's OS user
}

// PrepareUpgrade implements renderer.Upgrader.
func (Renderer) PrepareUpgrade(ctx context.Context, u renderer.Upgrade) (renderer.Converter, error) {
	a := u.App
	old, err := findServer(ctx, a, inside{u.Machine, u.Writer})
	if err != nil {
		return nil, err
	}
	f, err := old.facts(ctx)
	if err != nil {
		return nil, err
	}
	collations, err := old.call(ctx, "reading the versions of libc and ICU", "collation_libraries")
	if err != nil {
		return nil, err
	}
	to, err := version.ParseFor(version.PostgreSQL, a.Version)
	if err != nil {
		return nil, err
	}
	maps.Copy(f.Environment, map[string]string{
		"MAJOR": to.Series(1), "BIN": "", "OLD_BIN": oldRoot + old.environment["BIN"], "OLD_LIBRARIES": oldLibraries, "OLD_COLLATIONS": collations,
		"PGDATA": dataDir(a), "WORK": workDir, "PGHOST": workDir, "PGPORT": strconv.Itoa(a.Params.Int("port")),
	})
	if managed(a) {
		f.Environment["BIN"] = a.Params.String("bin_dir")
	}
	helper := shell{inside: inside{u.Machine, u.Helper}, environment: f.Environment}
	c := &converter{Upgrade: u, old: old, root: helper, owner: helper}
	if err := c.checkImage(ctx); err != nil {
		return nil, err
	}
	return c, c.copyPrograms(ctx)
}

// checkImage finds PostgreSQL's binaries and OS user in the new image.
func (c *converter) checkImage(ctx context.Context) error {
	const what = "the check of the new image"
	user, _, _ := strings.Cut(c.App.Container.User, ":")
	text, err := c.root.call(ctx, what, "check_image", user)
	if err != nil {
		return err
	}
	var programs string
	if _, err := fmt.Sscan(text, &c.owner.uid, &c.owner.gid, &programs); err != nil {
		return fmt.Errorf("%s: unexpected output %q", what, text)
	}
	c.root.environment["BIN"] = programs // c.owner shares this map
	if managed(c.App) {
		_, err = c.root.call(ctx, what, "need", "patroni", "python3")
	}
	return err
}

// copyPrograms copies the old PostgreSQL binaries and extensions to the helper instance. It copies a shared library only if the
// new image lacks it. Otherwise the old binaries use the new image's library, as they would after an OS upgrade.
func (c *converter) copyPrograms(ctx context.Context) error {
	const what = "the search for the old programs"
	files, err := c.old.call(ctx, what, "server_files")
	if err != nil {
		return err
	}
	libraries, err := c.old.call(ctx, what, append([]string{"libraries"}, strings.Fields(files)...)...)
	if err != nil {
		return err
	}
	missing, err := c.root.call(ctx, what, append([]string{"missing"}, strings.Fields(libraries)...)...)
	if err != nil {
		return err
	}
	paths, names := map[string]string{}, map[string]bool{}
	for file := range strings.FieldsSeq(missing) {
		if name := path.Base(file); !names[name] { // a library can have several paths
			paths[file], names[name] = path.Join(oldLibraries, name), true
		}
	}
	for file := range strings.FieldsSeq(files) {
		paths[file] = oldRoot + file
	}
	return c.Copy(ctx, paths)
}

// Convert implements renderer.Converter.
func (c *converter) Convert(ctx context.Context) error {
	if err := c.Clone(ctx); err != nil {
		return err
	}
	return c.convert(ctx, "the check for a clean shutdown", "check_stopped")
}

// Rehearse implements renderer.Converter.
func (c *converter) Rehearse(ctx context.Context) error {
	if err := c.cloneOnline(ctx); err != nil {
		return err
	}
	if err := c.convert(ctx, "the start of the old version", "recover"); err != nil {
		return err
	}
	a := c.App
	rules := strings.Join(append([]string{"local all all trust"}, userRules(a)...), "\n")
	_, err := c.owner.call(ctx, "the start of the new version", "serve", settingLines(a.Params.Texts("postgresql")), rules)
	return err
}

// convert upgrades the data. Before pg_upgrade, it calls the upgrade.sh function named by first. The argument what describes
// that call in messages.
func (c *converter) convert(ctx context.Context, what, first string) error {
	for _, step := range []struct {
		as       shell
		what     string
		function []string
	}{
		{c.root, "the preparation of the copy", []string{"set_aside", fmt.Sprint(c.owner.uid), fmt.Sprint(c.owner.gid)}},
		{c.owner, what, []string{first}},
		{c.owner, "the preparation for an earlier build", []string{"unversion", unversionStatements}},
		{c.owner, "pg_upgrade", []string{"upgrade"}},
		{c.owner, "the rebuild of indexes and statistics", []string{"rebuild", collation.Statements + analyzeStatements}},
		{c.root, "the cleanup of the copy", []string{"clean_up"}},
	} {
		began := time.Now()
		if _, err := step.as.call(ctx, step.what, step.function...); err != nil {
			return err
		}
		c.Log(ctx, fmt.Sprintf("%s took %.1fs", step.what, time.Since(began).Seconds()), nil)
	}
	return nil
}

//go:embed analyze.sql
var analyzeStatements string

//go:embed unversion.sql
var unversionStatements string
