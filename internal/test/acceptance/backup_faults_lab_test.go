//go:build lab

package acceptance_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// watched is a backed-up stack whose pings the test receives.
type watched struct {
	*stage
	run    *cli
	config string
	pings  chan string
}

func watch(s *stage, repository string) *watched {
	w := &watched{stage: s, run: s.cli(), pings: make(chan string, 100)}
	address := serveOn(s.t, "0.0.0.0", func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.pings <- fmt.Sprintf("%s %s %s", r.Method, r.URL.Path, body)
	})
	w.run.file("shop/compose.yaml", twoVolumes)
	w.config = s.provider() + stack("shop", backedUp()) +
		offsite(repository, "keep = { last = 2 }", fmt.Sprintf(`ping_url = "http://%s:%d/ping"`, s.gateway(), address.Port))
	return w
}

func serveOn(t *testing.T, host string, handle http.HandlerFunc) *net.TCPAddr {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", host+":0")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handle, ReadHeaderTimeout: time.Minute}
	t.Cleanup(func() { _ = server.Close() })
	go func() { _ = server.Serve(listener) }() // it ends with the test
	return listener.Addr().(*net.TCPAddr)
}

func (w *watched) pinged(texts ...string) {
	w.t.Helper()
	select {
	case ping := <-w.pings:
		for _, text := range texts {
			says(w.t, ping, text)
		}
	case <-time.After(3 * time.Minute):
		w.t.Fatalf("no ping with %q", texts)
	}
}

// plan returns the output of a plan without changes.
func (w *watched) plan() string {
	w.t.Helper()
	out, err := w.run.w.Plan(w.t.Context())
	return w.run.expect(0, out, err)
}

// reports checks that a failure reaches ping_url and the next plan, and leaves nothing.
func (w *watched) reports(cause string) {
	w.t.Helper()
	w.pinged("POST /ping/fail", cause)
	w.inside(theAgent, "backup idle")
	w.isTidy()
	out := w.plan()
	says(w.t, out, "Warning: Backup failed")
	says(w.t, out, cause)
}

func (w *watched) fails(cause string) {
	w.t.Helper()
	if err := w.tryBackup("-wait", "1s"); err == nil {
		w.t.Fatalf("the backup has succeeded, want %q", cause)
	}
	w.reports(cause)
}

func (w *watched) succeeds() {
	w.t.Helper()
	w.backUp()
	w.pinged("GET /ping")
	if out := w.plan(); strings.Contains(out, "Warning: Backup") {
		w.t.Fatalf("the plan still warns:\n%s", out)
	}
}

// newPassword takes the place of resticPassword.
const newPassword = "second " + resticPassword

// changesPassword follows the guide, after both ways to get it wrong.
func (w *watched) changesPassword() {
	w.t.Helper()
	w.config = strings.Replace(w.config, "canary", "second canary", 1)
	w.run.write(w.config)
	says(w.t, w.plan(), "Warning: Backup password differs")
	w.config = strings.Replace(w.config, "secrets_wo_version = 1", "secrets_wo_version = 2", 1)
	says(w.t, w.run.fails(w.config), "RESTIC_PASSWORD is wrong")
	w.inside(theAgent, "backup restic key add <<'END'\n"+newPassword+"\nEND")
	w.run.apply(w.config)
	w.inside(theAgent, "backup restic key remove $(backup restic key list | awk '/^ [0-9a-f]+ / { print $1 }')")
	w.succeeds()
}

// editsSnapshots gives each snapshot a new ID, with the commands of restic that a user may run.
func (w *watched) editsSnapshots(repository string) {
	w.t.Helper()
	w.inside(theAgent, "set -e; cat >/tmp/password <<'END'\n"+newPassword+"\nEND\n"+fmt.Sprintf(`export RESTIC_FROM_PASSWORD_FILE=/tmp/password
		backup restic rewrite --exclude '*.mkv' --forget
		backup restic tag --add mine
		backup restic -r /tmp/second init
		backup restic -r /tmp/second copy --from-repo %s
		backup restic forget $(backup restic list snapshots)
		backup restic copy --from-repo /tmp/second`, repository))
}

// forgetsOnlyWhatItHasSeenFail makes two old snapshots that lack a file. restic reports that only for the second one.
func (w *watched) forgetsOnlyWhatItHasSeenFail() {
	w.t.Helper()
	const lacking = `/usr/bin/restic "$@" --exclude rows --time ` + longAgo
	before := len(w.backups("shop"))
	w.wrapRestic("backup", lacking+"; exit 0")
	w.backUp("shop")
	unseen := w.backups("shop")[before].ID
	unwrap := w.wrapRestic("backup", lacking+"; exit 3")
	w.fails("it could not do all of its work")
	unwrap()
	w.succeeds()
	if all := w.backups("shop"); len(all) != before+2 || all[before+1].ID != unseen {
		w.t.Fatalf("want %d backups of today, and the old snapshot %s: %v", before+1, unseen, all)
	}
}

func TestOfficialBackupRepositoryFaults(t *testing.T) {
	s := newStage(t)
	repository := s.restServer()
	w := watch(s, repository)
	log := filepath.Join(t.TempDir(), "log")
	w.run.w.Env = []string{"TF_LOG_PROVIDER=DEBUG", "TF_LOG_PATH=" + log}
	seen := w.run.applies(w.config)
	seen += w.plan() // it reads the agent's secrets
	w.run.w.Env = nil
	s.inside("shop-web", "echo row >/cache/rows; echo film >/cache/film.mkv")
	s.duringUpload("shop", func() {
		seen += s.shows(theAgent, "cat /proc/*/cmdline 2>&1; true") + s.incus("config", "show", theAgent) +
			mustShell(t, "cat "+log+" "+w.run.w.Dir+"/*.tfstate")
	})
	if strings.Contains(seen, "canary") || strings.Contains(seen, "PRIVATE KEY") {
		t.Error("the output, the log, the state, the configuration of the instance or its process list has a secret")
	}
	w.changesPassword()

	serve := func(flags string) {
		s.inside("rest", "echo '"+flags+"' >/flags; kill $(pidof restic-rest-server); sleep 2")
	}
	unwrap := s.wrapRestic("backup", `set -- "$@" --time `+longAgo)
	for _, fault := range [][2]string{
		{"--listen :9", "connection refused"}, {"--max-size 1", "Insufficient Storage"}, {"--path /tmp", "the repository does not exist"},
		{"--append-only", "If the repository is append-only, remove keep"},
	} {
		serve(fault[0])
		w.fails(fault[1])
	}
	unwrap()
	serve("")
	s.inside(theAgent, "(sleep 1000 | backup restic key passwd) </dev/null >/dev/null 2>&1 &\n"+
		"for _ in $(seq 50); do backup restic list locks --no-lock | grep . && break; done")
	w.fails("another client has locked the repository")
	s.inside(theAgent, "killall -9 restic sleep") // its lock is stale now
	w.succeeds()

	unwrap = s.wrapRestic("backup", `/usr/bin/restic "$@" --exclude rows; exit 3`)
	w.fails("it could not do all of its work")
	unwrap()
	s.hasBackups("shop", "incomplete", "complete", "complete", "complete") // all of today, and not the old one
	w.editsSnapshots(repository)
	s.hasBackups("shop", "incomplete", "complete", "complete", "complete")

	// A restore that is cut off, and then one that passes over the incomplete backup.
	copied := w.config + stackLike("copy", "shop", backedUp(latest, `from = "shop"`))
	unwrap = s.wrapRestic("restore", `echo half >/restore/copy/shop-media/rows; kill -9 $$`)
	says(t, w.run.fails(copied), "restic restore: signal: killed", "the next apply continues")
	w.run.killAt("restore backup")
	unwrap()
	s.expireLocks()
	w.run.apply(copied)
	s.prints("copy-web", "cat /cache/rows; find /cache -name '*.mkv'", "row")
	s.isTidy()

	s.inside(theAgent, "backup restic tag --set mine "+s.backups("shop")[3].ID)
	w.forgetsOnlyWhatItHasSeenFail()
	s.hasBackups("shop", "complete", "incomplete", "complete", "complete", "unverified", "incomplete")

	w.run.apply(strings.Replace(w.config, "@every 9000h", "@every 10s", 1))
	s.wrapRestic("backup", "sleep 11")
	for ping := ""; !strings.Contains(ping, "choose a longer interval"); {
		select {
		case ping = <-w.pings:
		case <-time.After(3 * time.Minute):
			t.Fatal("the schedule has stopped")
		}
	}
	soon(t, "the plan tells of the long run", func() error {
		if !words("choose a longer interval").MatchString(w.plan()) {
			return errors.New("it doesn't")
		}
		return nil
	})
	w.run.destroy() // during a backup, or just before one
	s.isTidy()
}

// relay lies between an agent and Incus. It holds back each request while a condition is true.
type relay struct {
	condition atomic.Pointer[func() bool]
	holding   atomic.Bool
}

func (s *stage) relay() *relay {
	r := &relay{}
	listener, err := new(net.ListenConfig).Listen(s.t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { r.release(); _ = listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go r.serve(client, s.Record().Address)
		}
	}()
	s.incus("config", "device", "set", theAgent, "incus", "connect=tcp:"+listener.Addr().String())
	return r
}

func (r *relay) serve(client net.Conn, address string) {
	defer func() { _ = client.Close() }()
	server, err := new(net.Dialer).Dial("tcp", address)
	if err != nil {
		return
	}
	defer func() { _ = server.Close() }()
	go func() { _, _ = io.Copy(client, server); _ = client.Close() }()
	_, _ = io.Copy(io.MultiWriter(r, server), client)
}

func (r *relay) Write(request []byte) (int, error) {
	if holds := r.condition.Load(); holds != nil && (*holds)() {
		for r.holding.Store(true); r.condition.Load() == holds; {
			time.Sleep(50 * time.Millisecond)
		}
	}
	return len(request), nil
}

func (r *relay) release() {
	r.condition.Store(nil)
	r.holding.Store(false)
}

func TestOfficialBackupIsInterrupted(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	w := watch(s, serverFolder(t))
	w.run.apply(w.config)
	client, err := incus.New(incus.Config{Address: "unix://" + s.Socket(), Project: s.project})
	if err != nil {
		t.Fatal(err)
	}
	is := func(name string, test func(*incus.Instance) bool) func() bool {
		return func() bool { raw, _, err := client.GetInstance(t.Context(), name); return err == nil && test(raw) }
	}
	frozen := is("shop-db", func(raw *incus.Instance) bool { return raw.Status == incus.StatusFrozen })
	api := s.relay()
	begin := func() { s.inside(theAgent, "setsid backup now </dev/null >/dev/null 2>&1 & sleep 0.2") } // a shutdown would wait for `incus exec`
	reach := func(condition func() bool) {
		t.Helper()
		api.condition.Store(&condition)
		begin()
		soon(t, "the backup reaches its step", func() error { return map[bool]error{false: errors.New("not yet")}[api.holding.Load()] })
	}

	// A plan and an apply wait for the pause.
	for _, command := range []func(){w.run.settled, func() {
		w.run.write(strings.Replace(w.config, toOffsite, toOffsite+"\nmax_pause = \"2m\"", 1))
		out, err := w.run.w.Apply(t.Context(), "-refresh=false")
		w.run.expect(0, out, err)
	}} {
		reach(frozen)
		time.AfterFunc(5*time.Second, api.release)
		command()
		w.pinged("GET /ping")
	}

	const worker, all = "kill -9 $(ps | awk '/[b]ackup now/ { print $1 }')", "killall -9 backup"
	interrupted := func(command string) {
		t.Helper()
		_ = s.exec(t.Context(), theAgent, command) // it may end its own container
		api.release()
		w.reports("the backup was interrupted")
		s.expireLocks()
	}
	for _, step := range []struct {
		reached func() bool
		kill    string
	}{
		{is(theAgent, func(raw *incus.Instance) bool { return len(temporary.FreezesOn(*raw)) > 0 }), all},
		{frozen, worker}, {frozen, all},
		{func() bool {
			found, _ := client.GetStoragePoolVolumeSnapshots(t.Context(), s.Pool(), "shop-db")
			return len(found) > 0
		}, all},
		{func() bool {
			found, _ := client.GetStoragePoolVolumes(t.Context(), s.Pool(), incus.AllNames)
			return slices.ContainsFunc(found, func(v incus.StorageVolume) bool { return strings.HasSuffix(v.Description, " during a backup") })
		}, all},
	} {
		reach(step.reached)
		interrupted(step.kill)
	}
	for _, command := range []string{"backup", "prune"} {
		unwrap := s.wrapRestic(command, hold)
		begin()
		s.awaitHeld()
		interrupted(worker)
		unwrap()
	}

	reach(frozen)
	if err := s.Reboot(t.Context()); err != nil {
		t.Fatal(err)
	}
	soon(t, "the services run", func() error {
		return errors.Join(s.exec(t.Context(), "shop-db", "true"), s.exec(t.Context(), "shop-web", "true"))
	})
	interrupted("true")
	w.succeeds()

	w.run.apply(strings.Replace(w.config, toOffsite, toOffsite+"\nmax_pause = \"1ms\"", 1))
	w.fails("Increase backup.max_pause")
}
