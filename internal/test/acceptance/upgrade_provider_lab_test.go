//go:build lab

package acceptance_test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/faultproxy"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// rowsEach is the number of rows that the tests write to each App with data.
const rowsEach = 20

// notes sends a request to an App that runs the lab's image "notes".
func (u *upgrade) notes(name, method, path, body string) string {
	u.t.Helper()
	url := "http://" + recordInstance(u.serving(name)).Address + ":8080" + path
	request, err := http.NewRequestWithContext(u.t.Context(), method, url, strings.NewReader(body))
	u.must(err)
	request.Close = true
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	u.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusBadRequest {
		u.t.Fatalf("%s %s of %s: %s, %v: %s", method, path, name, response.Status, err, text)
	}
	return strings.TrimSpace(string(text))
}

// sql runs a statement in one of the databases.
func (u *upgrade) sql(name, statement string) string {
	u.t.Helper()
	address := recordInstance(u.serving(name)).Address
	dsn := "root:not-a-real-secret@tcp(" + address + ":3306)/mysql"
	if name == "db" {
		var hosts []string
		for _, i := range u.instances() {
			if i.Config["user.homelab-ops.app"] == name {
				hosts = append(hosts, recordInstance(i).Address)
			}
		}
		dsn = "postgres://postgres:not-a-real-secret@" + strings.Join(hosts, ",") + "/postgres?target_session_attrs=read-write"
	}
	rows, err := query(u.t.Context(), dsn, statement)
	u.must(err)
	if len(rows) == 0 {
		return ""
	}
	return string(rows[0][0])
}

func isDatabase(name string) bool { return name == "db" || name == "galera" }

func (u *upgrade) writeRows(name string) {
	u.t.Helper()
	if isDatabase(name) {
		u.sql(name, "create table numbers (n bigint primary key)")
	}
	for n := range rowsEach {
		if isDatabase(name) {
			u.sql(name, fmt.Sprintf("insert into numbers values (%d)", n))
		} else {
			u.notes(name, http.MethodPost, "/rows", strconv.Itoa(n))
		}
	}
}

func (u *upgrade) lostRows(name string) int {
	u.t.Helper()
	var text string
	if isDatabase(name) {
		text = u.sql(name, "select count(*) from numbers")
	} else {
		text = u.notes(name, http.MethodGet, "/count", "")
	}
	count, err := strconv.Atoi(text)
	u.must(err)
	return rowsEach - count
}

// withProvider adds the provider block.
func (u *upgrade) withProvider(socket, config string) string {
	return strings.NewReplacer(u.Socket(), socket, "  project = ", "  lock_timeout = \"0s\"\n  project = ").Replace(u.provider()) + config
}

var imageInConfig = regexp.MustCompile(`"((?:web|notes|agent|alloy-standin|nginx|caddy|haproxy|prometheus|etcd|postgres|galera|k8s-\w+)/[^/"]+)"`)

// withCurrentNames renames what a configuration of f085d6d has to, according to the upgrade guide.
var withCurrentNames = strings.NewReplacer(
	"per_member", "overrides", ".members", ".instances", ".lease", ".lock", "rollout_plan.steps", "rollout_plan.strategy",
	"    config_path = \"/etc/haproxy/haproxy.cfg\"\n", "",
)

// replacedByAnUpgrade lists the Apps of the latest release whose replacement the changelog announces.
var replacedByAnUpgrade = []string{"galera", "prometheus", "vrrp"}

// upgradeSteps makes the edits that the upgrade guide asks for before the instance nas and the App journal can get a new image.
var upgradeSteps = strings.NewReplacer(
	"{ port = 8080 } }\n  rollout     = local.downtime", "{ port = 8080 } }\n  rollout     = merge(local.downtime, { discard = [\"/\"] })",
	"app = homelabops_app.db.name", "app = homelabops_app.db.name, restore = false",
)

// TestLabUpgradeFromEarlierReleases deploys each App type with an earlier provider. The present provider must keep their data, and then update
// and destroy them.
func TestLabUpgradeFromEarlierReleases(t *testing.T) {
	t.Parallel()
	for _, release := range sample.Of(t, 1, recording.OnIncus) {
		t.Run(release, func(t *testing.T) {
			v := newVRRPStage(t, "web/1.1.0", "notes/1.1.0")
			u := newUpgrade(v.stage, release)
			config := ""
			for _, file := range []string{"apps.tf", release + "/more.tf"} {
				text, err := os.ReadFile(filepath.Join(recordings, file))
				u.must(err)
				config += string(text)
			}
			for _, image := range imageInConfig.FindAllStringSubmatch(config, -1) {
				u.Image(t, image[1])
			}
			variables := fmt.Sprintf("listen = %q\nvrrp_network = %q\nvrrp_address = %q\n", u.listen, v.network, v.address)
			u.must(u.now.w.Write("terraform.tfvars", variables))
			u.earlier.write(u.provider() + config) // f085d6d lacks lock_timeout
			out, err := u.earlier.w.Apply(t.Context())
			if strings.Contains(out.Text, "forkfile.sock") { // Incus 6.0.4 can lose its helper for files, and f085d6d then asks for another apply
				out, err = u.earlier.w.Apply(t.Context())
			}
			u.earlier.expect(0, out, err)
			before := u.identities()
			withData := slices.DeleteFunc([]string{"notes", "nas", "journal", "db", "galera"}, func(name string) bool { return before[name] == nil })
			for _, name := range withData {
				u.writeRows(name)
			}
			u.record("deployed")

			config = withCurrentNames.Replace(config)
			u.now.apply(u.withProvider(u.Socket(), config))
			// An update in place converts the tags of every App.
			described := regexp.MustCompile(`(?m)^resource .*{$`).ReplaceAllString(config, "$0\n  description = \"upgraded\"")
			u.now.apply(u.withProvider(u.Socket(), described))
			u.now.settled()
			after := u.identities()
			for _, name := range slices.Sorted(maps.Keys(before)) {
				replaced := len(slices.DeleteFunc(slices.Clone(before[name]), func(id string) bool { return slices.Contains(after[name], id) }))
				rows := "-"
				if slices.Contains(withData, name) {
					rows = strconv.Itoa(u.lostRows(name))
				}
				kind := u.serving(name).Config["user.homelab-ops.type"]
				t.Logf("| %s | %s (%s) | %d of %d replaced | %s rows lost |", release, kind, name, replaced, len(before[name]), rows)
				if (replaced > 0 && u.keepsInstances() && !slices.Contains(replacedByAnUpgrade, name)) || (rows != "-" && rows != "0") {
					t.Errorf("%s: %d instances were replaced, and %s rows lost", name, replaced, rows)
				}
			}

			u.must(u.now.w.Write("terraform.tfvars", variables+"web = \"web/1.1.0\"\nnotes = \"notes/1.1.0\"\npage = \"new.html\"\n"))
			u.now.apply(u.withProvider(u.Socket(), upgradeSteps.Replace(described)))
			u.now.settled()
			u.checkUpdated(withData)
			u.now.destroy()
			u.must(u.has())
		})
	}
}

// checkUpdated checks the Apps after the present provider has updated them.
func (u *upgrade) checkUpdated(withData []string) {
	u.t.Helper()
	for _, name := range withData {
		if lost := u.lostRows(name); lost != 0 {
			u.t.Errorf("the update of %s has lost %d rows", name, lost)
		}
	}
	if got := u.inside(u.serving("site").Name, "ls /var/www"); strings.Contains(got, "old.html") || !strings.Contains(got, "new.html") {
		u.t.Errorf("the site must have new.html instead of old.html, but has %q", got)
	}
	response, err := (&http.Client{Timeout: time.Minute}).Get("http://" + u.listen)
	u.must(err)
	defer response.Body.Close()
	if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), "1.1.0") {
		u.t.Errorf("the proxy must serve the new version, but answers %q", text)
	}
	u.must(u.holds("notes", "/etc/homelab-ops/secrets/token", "not-a-real-secret"))
	if got := u.inside("shop-1-g1", "echo $HOMELABOPS_REPLICA $ROOM"); got != "1 attic" {
		u.t.Errorf("the variables of a new instance are %q", got)
	}
}

// interruptedConfigs have one resource with data each. %q is the image.
var interruptedConfigs = map[string]string{
	"app": `resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "web-app"
  image    = %q
  replicas = 1
  volumes  = { data = { path = "/var/lib/app", retain = false } }
  health   = { http = { port = 8080 }, interval = "200ms" }
  rollout  = { min_healthy_time = "200ms", settle_time = "0s", healthy_deadline = "%s", allow_downtime = true }
}`,
	"instance": `resource "homelabops_instance" "notes" {
  name        = "notes"
  image       = %q
  environment = { STORE_PATH = "/srv", PORT = "8080" }
  volumes     = { data = { path = "/srv", retain = false } }
  health      = { http = { port = 8080 }, interval = "200ms" }
  rollout     = { min_healthy_time = "200ms", settle_time = "0s", healthy_deadline = "%s", allow_downtime = true, discard = ["/"] }
}`,
}

// TestLabUpgradeAfterKilledApply kills an earlier provider before one of its writes. The present provider finishes a good update, and undoes
// an update that destroys the data. With TORTURE=all, the test kills it before each write.
func TestLabUpgradeAfterKilledApply(t *testing.T) {
	t.Parallel()
	for n, c := range sample.Of(t, 1, []struct{ release, resource, image, then string }{
		{"abcba76", "app", "2.0.0-corrupt", "1.0.0"},
		{"025ea623", "instance", "1.1.0", "1.1.0"},
		{"025ea623", "app", "2.0.0-corrupt", "1.0.0"},
	}) {
		t.Run(fmt.Sprint(c.release, "-", c.resource, "-", c.image), func(t *testing.T) {
			u := newUpgrade(newStage(t, "notes/1.0.0", "notes/"+c.image), c.release)
			proxy := faultproxy.Start(t, u.Socket())
			config := func(version string) string {
				deadline := "2m"
				if strings.HasSuffix(version, "corrupt") {
					deadline = "5s"
				}
				return u.withProvider(proxy.Socket(), fmt.Sprintf(interruptedConfigs[c.resource], "notes/"+version, deadline))
			}
			t.Logf("SEED=%d repeats these kills", sample.Seed())
			from := startsAnInstance
			first := 1 + (n+sample.Seed())%2
			step := 100
			kills := 0 // the candidate is about to start, or runs
			if sample.All() {
				from = regexp.MustCompile("")
				first = 1
				step = 1
			}
			for write := first; write < 100; write += step {
				u.earlier.apply(config("1.0.0"))
				u.writeRows("notes")
				before := u.identities()["notes"]
				u.earlier.write(config(c.image))
				if !u.killBefore(proxy, from, write) {
					break
				}
				kills++
				if u.hasSuspended() {
					u.record(fmt.Sprintf("killed-%s-%s-%02d", c.resource, c.image, write))
				}
				if text := u.now.fails(config("1.1.0")); kills == 1 && !words("Error: App is locked").MatchString(text) {
					t.Errorf("the lock of the earlier provider must hold:\n%s", text)
				}
				u.expireLocks()
				u.now.apply(config(c.then))
				u.now.settled()
				u.must(u.has(u.serving("notes").Name))
				mustStay := c.then == "1.0.0" && u.keepsInstances()
				if lost := u.lostRows("notes"); lost != 0 || (mustStay && !slices.Equal(before, u.identities()["notes"])) {
					t.Fatalf("killed before write %d: %d rows were lost, or the old instance was replaced", write, lost)
				}
				u.now.destroy()
				u.must(os.Remove(filepath.Join(u.now.w.Dir, "terraform.tfstate")))
			}
			if kills == 0 {
				t.Error("the apply ended before it was killed")
			}
			t.Logf("torture: kills=%d failed=0 release=%s-%s-%s", kills, c.release, c.resource, c.image)
		})
	}
}

func (u *upgrade) hasSuspended() bool {
	for _, i := range u.instances() {
		if i.Config["user.homelab-ops.held"] != "" {
			return true
		}
	}
	return false
}

var startsAnInstance = regexp.MustCompile(`"action":"start"|"start":true`)

// killBefore runs an apply of the earlier provider, and kills it before its nth write to the project. The first write that counts has a body
// that matches from. killBefore returns false if the apply ends first.
func (u *upgrade) killBefore(proxy *faultproxy.Proxy, from *regexp.Regexp, n int) bool {
	u.t.Helper()
	var writes atomic.Int64
	reached := make(chan struct{})
	proxy.Set(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		body, _ := io.ReadAll(r.Body) // the server notices the end of a connection only after that
		r.Body = io.NopCloser(bytes.NewReader(body))
		isWrite := r.Method != http.MethodGet && r.URL.Query().Get("project") == u.project && !strings.HasSuffix(r.URL.Path, "/exec")
		if isWrite && (writes.Load() > 0 || from.Match(body)) {
			if count := writes.Add(1); count >= int64(n) {
				if count == int64(n) {
					close(reached)
				}
				<-r.Context().Done()
				return
			}
		}
		next.ServeHTTP(w, r)
	})
	defer proxy.Set(nil)
	apply := u.earlier.w.Command(u.t.Context(), "apply", "-auto-approve", "-input=false", "-lock=false")
	apply.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	u.must(apply.Start())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = apply.Wait() // it is meant to be killed
	}()
	select {
	case <-reached:
		u.must(syscall.Kill(-apply.Process.Pid, syscall.SIGKILL))
		<-ended
		return true
	case <-ended:
		return false
	}
}
