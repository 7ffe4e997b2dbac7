package postgres

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Reload implements renderer.Reloader. It updates the addresses of etcd first, because Patroni keeps the settings there.
func (r Renderer) Reload(ctx context.Context, machine renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	if !managed(a) {
		if err := reloadSingle(ctx, a, inside{machine, instance}, spec.InPlace.Files); err != nil {
			return fmt.Errorf("could not reload PostgreSQL in %s: %w", instance, err)
		}
		return nil
	}
	l := reload{r, a, inside{machine, instance}, within(a, machine, instance)}
	for _, step := range []struct {
		path   string
		update func(context.Context, renderer.File) error
	}{{dcsPath, l.dcs}, {reloadablePath, l.settings}} {
		at := slices.IndexFunc(spec.InPlace.Files, func(f renderer.File) bool { return f.Path == step.path })
		if at < 0 {
			continue
		}
		if err := step.update(ctx, spec.InPlace.Files[at]); err != nil {
			return fmt.Errorf("could not reload PostgreSQL in %s: %w", instance, err)
		}
	}
	return nil
}

// reload updates the configuration of one server that Patroni manages.
type reload struct {
	Renderer
	app     renderer.App
	inside  inside
	patroni patroni
}

// finishTimeout is the timeout for steps that ignore cancellation. An interrupted step could leave an untested file, which
// the server would use at its next start.
const finishTimeout = 3 * time.Minute

// settings updates the cluster-wide configuration, then the server's file f. If PostgreSQL doesn't load the file, both
// changes are undone.
func (l reload) settings(ctx context.Context, f renderer.File) error {
	was, err := l.inside.read(ctx, f.Path)
	if err != nil {
		return err
	}
	is, err := l.patroni.config(ctx)
	if err != nil {
		return err
	}
	change := patch(is, clusterConfig(l.app), []string{sharedReloadable})
	if change == nil && was == f.Content {
		if rejects, err := l.rejectsClients(ctx); err != nil || !rejects { // an interrupted upgrade may have written the file without a reload
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	if change != nil {
		if err := l.patroni.change(ctx, change); err != nil {
			return err
		}
	}
	if err = l.applyFile(ctx, f, sortSettings(l.app.Params.Texts("postgresql")).reloadable); err == nil {
		return nil
	}
	back := []error{err}
	if change != nil {
		back = append(back, l.patroni.change(ctx, undo(is, change)))
	}
	if was != "" {
		f.Content = was
		back = append(back, l.applyFile(ctx, f, settingsIn(was)))
	}
	return errors.Join(back...)
}

// undo returns the inverse of a patch, given the configuration from before the patch was applied.
func undo(was, change object) object {
	back := object{}
	for key, value := range change {
		inner, nested := value.(object)
		former, _ := was[key].(object)
		if nested {
			back[key] = undo(former, inner)
		} else {
			back[key] = was[key]
		}
	}
	return back
}

// settingsIn returns the PostgreSQL settings in a file.
func settingsIn(content string) map[string]string {
	var config struct {
		PostgreSQL struct{ Parameters map[string]string } `yaml:"postgresql"`
	}
	if yaml.Unmarshal([]byte(content), &config) != nil {
		return nil
	}
	return config.PostgreSQL.Parameters
}

// applyFile writes a file and waits until PostgreSQL has loaded its settings. It checks both the values and the time of
// the last reload. The time alone is not enough, because PostgreSQL also reloads for other reasons.
func (l reload) applyFile(ctx context.Context, f renderer.File, want map[string]string) error {
	before, err := l.files(ctx)
	if err != nil {
		return err
	}
	if err := l.inside.write(ctx, f); err != nil {
		return err
	}
	if err := l.patroni.reload(ctx); err != nil {
		return err
	}
	if err := l.acceptClients(ctx); err != nil {
		return err
	}
	timeout := 2*l.app.Params.Duration("loop_wait") + steadyMargin
	for spent := time.Duration(0); spent < timeout; spent += checkInterval {
		now, late := l.files(ctx)
		if late != nil {
			return late
		}
		var refused bool
		if refused, err = now.verify(want); refused {
			return err
		}
		if err == nil && now.read != before.read {
			return nil
		}
		if late := l.wait(ctx, checkInterval); late != nil {
			return errors.Join(err, late)
		}
	}
	if err == nil {
		err = errors.New("PostgreSQL has not reloaded its configuration")
	}
	return fmt.Errorf("timed out after %s: %w; see /var/log/patroni.log in the instance", timeout, err)
}

// files holds the settings that PostgreSQL finds in its configuration files.
type files struct {
	read     string // time of the last reload
	settings map[string]setting
}

type setting struct{ value, problem string }

func (l reload) files(ctx context.Context) (files, error) {
	text, err := l.query(ctx, "select pg_conf_load_time(); select name, coalesce(error, ''), setting from pg_file_settings order by seqno;")
	if err != nil {
		return files{}, err
	}
	read, rest, _ := strings.Cut(text, "\n")
	f := files{read, map[string]setting{}}
	for line := range strings.Lines(rest) {
		if words := strings.SplitN(strings.TrimSuffix(line, "\n"), "|", 3); len(words) == 3 {
			f.settings[strings.ToLower(words[0])] = setting{words[2], words[1]} // the last entry wins
		}
	}
	return f, nil
}

// verify returns an error if a wanted setting is missing or rejected. refused is true if one was rejected, which is permanent.
func (f files) verify(want map[string]string) (refused bool, err error) {
	var why []error
	for _, name := range slices.Sorted(maps.Keys(want)) {
		switch have, ok := f.settings[name]; {
		case !ok || have.value != want[name]:
			why = append(why, fmt.Errorf("PostgreSQL did not load the setting %s = %q: this version may not support the setting or the value", name, want[name]))
		case have.problem != "":
			refused = true
			why = append(why, fmt.Errorf("PostgreSQL rejects the setting %s = %q: %s. The value is invalid or requires a restart", name, want[name], have.problem))
		}
	}
	return refused, errors.Join(why...)
}

// query runs SQL as PostgreSQL's superuser, through the local socket.
func (l reload) query(ctx context.Context, sql string) (string, error) {
	psql := path.Join(l.app.Params.String("bin_dir"), "psql")
	command := fmt.Sprintf("'%s' -XAtq -F '|' -v ON_ERROR_STOP=1 -h %s -p %s -U %s -d postgres",
		strings.ReplaceAll(psql, "'", `'\''`), socketDir, strconv.Itoa(l.app.Params.Int("port")), superuser)
	return l.inside.run(ctx, "query PostgreSQL", []string{"su", "-s", "/bin/sh", osUser, "-c", command}, sql)
}

const (
	// restartInterval and restartAttempts limit the wait for Patroni after a restart.
	restartInterval = 500 * time.Millisecond
	restartAttempts = 120
)

// dcs updates the etcd addresses in Patroni's configuration. Patroni reads them only at startup. It discovers later etcd members
// by itself, but only while one of its addresses still works. So dcs restarts Patroni once half of the startup addresses are gone.
// PostgreSQL keeps running, and a primary keeps its role if Patroni is back before the leader key expires (ttl).
func (l reload) dcs(ctx context.Context, f renderer.File) error {
	if len(l.app.Upstreams["dcs"].Replicas) == 0 {
		return nil // f contains no etcd addresses, so keep the current file
	}
	was, err := l.inside.read(ctx, f.Path)
	if err != nil {
		return err
	}
	began, err := l.inside.read(ctx, startedWithPath)
	if err != nil {
		return err
	}
	// An interrupted apply may have written the file without restarting Patroni.
	if was == f.Content && (len(hostsIn(began)) == 0 || follows(began, was)) {
		return nil
	}
	if err := l.reachable(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	if follows(began, f.Content) {
		return l.inside.write(ctx, f) // Patroni reads the file at its next start
	}
	if l.checkConnected(ctx) != nil { // etcd was created again. There may be no leader until the other servers have the new addresses too.
		return l.restartWith(ctx, f, l.checkConnected)
	}
	if err := l.checkManaged(ctx); err != nil {
		return err
	}
	if err = l.restartWith(ctx, f, l.checkManaged); err == nil || was == "" {
		return err
	}
	f.Content = was
	return errors.Join(err, l.restartWith(ctx, f, l.checkManaged))
}

// startedWithPath records the etcd addresses that the running Patroni read when it started.
const startedWithPath = "/run/homelab-ops/patroni-dcs.yml"

// follows reports whether Patroni can find the new etcd members without a restart. That is the case if more than half of the
// addresses that Patroni started with are still valid.
func follows(began, now string) bool {
	before, after := hostsIn(began), hostsIn(now)
	left := 0
	for _, host := range before {
		if slices.Contains(after, host) {
			left++
		}
	}
	return 2*left > len(before)
}

func hostsIn(content string) []string {
	var config struct{ Etcd3 struct{ Hosts []string } }
	if yaml.Unmarshal([]byte(content), &config) != nil {
		return nil
	}
	return config.Etcd3.Hosts
}

// reachable returns an error unless a majority of etcd members respond at their new addresses. Patroni can't manage
// PostgreSQL without a quorum.
func (l reload) reachable(ctx context.Context) error {
	members := l.app.Upstreams["dcs"].Replicas
	answered, why := 0, []error(nil)
	for _, m := range members {
		etcd := patroni{fromInside{l.inside.machine, m.Address, l.app.Params.Int("dcs_port")}, renderer.Target{Instance: l.inside.instance}, ""}
		if got, err := etcd.ask(ctx, "GET", "/version", nil, requestTimeout); err != nil || got.status != 200 {
			why = append(why, fmt.Errorf("etcd %s at %s does not respond", m.Instance, m.Address))
			continue
		}
		answered++
	}
	if 2*answered > len(members) {
		return nil
	}
	return fmt.Errorf("only %d of %d etcd members are reachable from the instance, but Patroni needs a majority: %w", answered, len(members), errors.Join(why...))
}

// checkConnected returns an error unless Patroni can read its cluster from etcd.
func (l reload) checkConnected(ctx context.Context) error {
	_, err := l.patroni.cluster(ctx)
	return err
}

// checkManaged returns an error unless Patroni manages a running PostgreSQL in a cluster with a leader.
func (l reload) checkManaged(ctx context.Context) error {
	v, err := l.patroni.cluster(ctx)
	if err != nil {
		return err
	}
	if _, err := v.leader(); err != nil {
		return err
	}
	s, err := l.patroni.status(ctx)
	if err == nil && s.State != "running" {
		err = fmt.Errorf("PostgreSQL is %s", s.State)
	}
	return err
}

// restartWith restarts Patroni with a new file and waits until the check passes.
func (l reload) restartWith(ctx context.Context, f renderer.File, check func(context.Context) error) error {
	if err := l.inside.write(ctx, f); err != nil {
		return err
	}
	if _, err := l.inside.run(ctx, "restart Patroni", []string{"python3", "-c", killProgram, configDir, "SIGKILL"}, ""); err != nil {
		return err
	}
	var err error
	for range restartAttempts {
		if err = check(ctx); err == nil {
			return l.inside.write(ctx, renderer.File{Path: startedWithPath, Content: f.Content})
		}
		if late := l.wait(ctx, restartInterval); late != nil {
			break
		}
	}
	return fmt.Errorf("after its restart, Patroni is not ready: %w", err)
}
