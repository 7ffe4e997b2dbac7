//go:build lab

package acceptance_test

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// meter lies between the agents and a REST server, and counts what they download.
type meter struct {
	bytes atomic.Int64
	cutAt atomic.Int64 // the downloads stand still from there on; 0 for never
}

type meteredResponse struct {
	http.ResponseWriter
	*meter
}

func (r meteredResponse) Write(data []byte) (int, error) {
	for r.isCut() {
		time.Sleep(50 * time.Millisecond)
	}
	r.bytes.Add(int64(len(data)))
	return r.ResponseWriter.Write(data)
}

func (m *meter) isCut() bool { return m.cutAt.Load() > 0 && m.bytes.Load() >= m.cutAt.Load() }

// before returns the repository behind the meter.
func (m *meter) before(s *stage, repository string) string {
	target, err := url.Parse(strings.TrimPrefix(repository, "rest:"))
	if err != nil {
		s.t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, Transport: &http.Transport{}}
	s.t.Cleanup(func() { m.cutAt.Store(0) })
	address := serveOn(s.t, "0.0.0.0", func(w http.ResponseWriter, r *http.Request) { proxy.ServeHTTP(meteredResponse{w, m}, r) })
	return fmt.Sprintf("rest:http://%s:%d/", s.gateway(), address.Port)
}

// gallery continues ledger with a service that needs its photos.
const gallery = `  web:
    image: example/service:1
    restart: always
    volumes: ["FOLDER:/photos"]
    healthcheck: {test: [CMD, test, -s, /photos/2024/first.jpg], interval: 1s}
`

// album is a stack with PostgreSQL in a volume, and with photos in a folder of the server. That has a second file system at 2024.
type album struct {
	*stage
	run                      *cli
	root, folder, repository string
}

func (a *album) config(more ...string) string {
	scope := fmt.Sprintf(`folders = [%q], exclude = ["files", "%[1]s/thumbs/**"], exclude_caches = true`, a.folder)
	return a.provider() + offsite(a.repository, `check = { every = "7d" }`) + stack("album", backedUp(append(more, scope)...))
}

func (a *album) mountChild() {
	mustShell(a.t, fmt.Sprintf("mkdir -p %[1]s/dataset %[2]s/2024; mount --bind %[1]s/dataset %[2]s/2024", a.root, a.folder))
}

// files describes each entry of the folder that a backup should have.
func (a *album) files() map[string]string {
	all := map[string]string{}
	script := `cd ` + a.folder + `; find . ! -path './thumbs/*' ! -name tile -printf '%p\t%u:%g %m %l\n' ! -type d -printf '%p\t%T@ %n\n'
		find . -name '*.jpg' -type f -exec cksum {} + | awk '{ print $3 "\t" $1 }'`
	for line := range strings.Lines(mustShell(a.t, script)) {
		name, fact, _ := strings.Cut(strings.TrimSpace(line), "\t")
		all[name] += " " + fact
	}
	return all
}

// differences returns the entries that are not as they were.
func (a *album) differences(before map[string]string) (names []string) {
	now := a.files()
	for name := range before {
		if now[name] != before[name] {
			names = append(names, fmt.Sprintf("%s: %q, was %q", name, now[name], before[name]))
		}
		delete(now, name)
	}
	for name := range now {
		names = append(names, name+": new")
	}
	return names
}

// lose replaces the server and its disks with empty ones.
func (a *album) lose() {
	a.Delete(a.t)
	mustShell(a.t, fmt.Sprintf("umount %s/2024; rm -r %s/*", a.folder, a.root))
	a.stage = privateStage(a.t)
}

func TestOfficialBackupOfAFolder(t *testing.T) {
	photos := 40
	m := &meter{}
	nas := newStage(t)
	if sample.All() {
		photos = 500
	}
	const photoSize = 4_000_000
	a := &album{stage: privateStage(t), root: serverFolder(t), repository: m.before(nas, nas.restServer())}
	a.folder = a.root + "/photos"
	a.run = a.cli()
	a.run.file("album/compose.yaml", ledger+strings.Replace(gallery, "FOLDER", a.folder, 1))
	t.Cleanup(func() { mustShell(t, "umount "+a.folder+"/2024 || true") })
	a.mountChild()
	mustShell(t, fmt.Sprintf(`set -e; cd %s; mkdir thumbs map; echo small >thumbs/a; echo tile >map/tile
		echo 'Signature: 8a477f597d28d172789f06886806bc55' >map/CACHEDIR.TAG
		for n in $(seq %d); do head -c %d /dev/urandom >$n.jpg; done; mv 9.jpg 2024/first.jpg; echo note >note; ln note hard; ln -s note soft
		chown -hR 1234:77 .; chmod 750 . 2024; chmod 600 note`, a.folder, photos, photoSize))
	before := a.files()
	drills := a.config(`drill_every = "30d"`)
	a.run.apply(drills)
	a.inside("album-db", psql(thousandRows))
	a.backUp()
	says(t, a.run.applies(drills), "Drill passed")

	mustShell(t, "umount "+a.folder+"/2024")
	if err := a.tryBackup(); err == nil || !strings.Contains(err.Error(), a.folder+"/2024 had files at the last backup") {
		t.Fatalf("the backup without a file system has ended with: %v", err)
	}
	a.mountChild()
	a.isTidy()
	size := a.backups("album")[0].Added

	isWhole := func(when string) {
		t.Helper()
		a.prints("album-db", psql("select count(*) from rows"), "1000")
		if lost := a.differences(before); len(lost) > 0 {
			t.Fatalf("%s: %q", when, lost)
		}
		mustShell(t, fmt.Sprintf("test ! -e %s/thumbs/a -a ! -e %[1]s/map/tile", a.folder))
		a.isTidy()
		t.Logf("%s: 1000 rows and %d entries are the same. Downloaded: %d bytes, %.3f times the backup",
			when, len(before), m.bytes.Load(), float64(m.bytes.Load())/float64(size))
	}
	if sample.All() {
		a.lose()
		m.bytes.Store(0)
		began := time.Now()
		a.run.apply(a.config(latest))
		isWhole(fmt.Sprintf("one apply of %s", time.Since(began).Round(time.Second)))
		a.mountChild() // for lose
	}

	a.lose()
	a.mountChild()
	m.bytes.Store(0)
	m.cutAt.Store(size / 2)
	go func() {
		for !m.isCut() && t.Context().Err() == nil {
			time.Sleep(50 * time.Millisecond)
		}
		_ = a.exec(t.Context(), theAgent, "killall -9 restic") // the apply would succeed without that
		m.cutAt.Store(0)
	}()
	says(t, a.run.fails(a.config(latest)), "restic restore: signal: killed", "the next apply continues")
	a.run.apply(a.config(latest))
	isWhole("cut off at half")
	if limit := size*12/10 + 5*16<<20; m.bytes.Load() > limit { // restic has five packs under way
		t.Errorf("the two applies have downloaded more than %d bytes", limit)
	}
	a.survivesDamage(nas, before)
}

// survivesDamage changes two bytes of a pack with photos. It then follows the guide, to a recovery and to a repaired repository.
func (a *album) survivesDamage(nas *stage, before map[string]string) {
	t, id := a.t, a.backups("album")[0].ID
	nas.inside("rest", `printf XX | dd conv=notrunc bs=1 seek=5000000 of=$(ls -tr $(find /data/data -type f -size +10000k) | head -n 1)`)
	if a.exec(t.Context(), theAgent, "backup check") == nil {
		t.Fatal("the check has passed")
	}
	plan := func() string {
		out, err := a.run.w.Plan(t.Context())
		return a.run.expect(0, out, err)
	}
	says(t, plan(), "Backup check failed")

	a.lose()
	out := a.run.fails(a.config(latest))
	says(t, out, `accept_damage = "`+id+`"`)
	named := regexp.MustCompile(`- folder\.\S+?(/\S+)`).FindAllStringSubmatch(out, -1)
	says(t, a.run.applies(a.config(latest, `accept_damage = "`+id+`"`)), "Damaged files were accepted")
	a.prints("album-db", psql("select count(*) from rows"), "1000")
	lost := a.differences(before)
	if len(named) != 1 || len(lost) != 1 || !strings.HasPrefix(lost[0], "."+named[0][1]+":") {
		t.Fatalf("the apply has named %q, and these differ: %q", named, lost)
	}
	t.Logf("one damaged pack: the apply names %s, and the other %d entries are the same", named[0][1], len(before)-1)

	report := a.inside(theAgent, "backup check 2>&1 || true")
	a.inside(theAgent, "backup "+regexp.MustCompile(`restic repair packs \w+`).FindString(report))
	a.backUp()
	a.inside(theAgent, "backup restic repair snapshots --forget && backup check")
	if out := plan(); strings.Contains(out, "Warning: Backup") {
		t.Errorf("the plan still warns:\n%s", out)
	}
}
