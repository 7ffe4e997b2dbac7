//go:build lab

package acceptance_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/life"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func TestTortureOfficialLifeOfAHomeServer(t *testing.T) {
	repository := newStage(t).restServer()
	h := &realHome{t: t, registry: newMovingTag(t), folder: serverFolder(t)}
	h.start()
	h.run = h.cli()
	t.Logf("SEED=%d repeats this life", sample.Seed())
	settings := life.Settings{Folder: h.run.w.Dir, ServerFolder: h.folder, Registry: h.registry.address, Repository: repository, Deadline: "3m"}
	settings.Events = 16
	settings.Workloads = 5
	life.Live(t, h, settings, rand.New(rand.NewPCG(uint64(sample.Seed()), 0)))
	t.Log("torture: runs=1")
}

// lifeSoftware is the command of a life.Build. /cgi-bin/write?FILE?TEXT appends, and /cgi-bin/via?HOST?FILE?TEXT passes that on. A build that is
// never healthy exits after some seconds, so that nothing waits for the deadline.
const lifeSoftware = `trap 'exit 0' TERM
mkdir -p /www/cgi-bin
cat >/www/cgi-bin/write <<'END'
#!/bin/sh
file=${QUERY_STRING%%\?*} text=${QUERY_STRING#*\?}
grep -q -e " ${file%/*} " -e " $file " /proc/mounts || exit
if [ -z "$text" ]; then : >"$file"; else printf '<%s>' "$text" >>"$file"; fi || exit
case $FLAW,$text in late,*,port,*) touch /dev/shm/unhealthy ;; esac
printf 'Content-Type: text/plain\r\n\r\nacknowledged'
END
cat >/www/cgi-bin/via <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
timeout 2 wget -q -O - "http://${QUERY_STRING%%\?*}:8080/cgi-bin/write?${QUERY_STRING#*\?}"
END
chmod +x /www/cgi-bin/*
[ ! -d ` + life.Library + ` ] || echo "$0" >>` + life.Library + "/" + life.StartsFile + `
case $FLAW,$HOMELABOPS_APP in live-only,sandbox-*) ;; broken,* | live-only,*) touch /dev/shm/unhealthy; fails=1 ;; esac
httpd -p 8080 -h /www
echo 'echo "login $LOGIN $(printf "user:%s" "$LOGIN" | base64)"; [ ! -e /dev/shm/unhealthy ]' >` + life.HealthCheck + `
sh ` + life.HealthCheck + `
if [ -n "$fails" ]; then sleep 4 & wait; exit 1; fi
while :; do sleep 3600 & wait; done
`

// realHome is a life.Server: an Incus of its own, the Terraform CLI and restic.
type realHome struct {
	*stage
	t        *testing.T
	run      *cli
	registry *movingTag
	folder   string
	round    func()

	addresses sync.Map // of the instances that keep theirs, by their names
	nodes     sync.Map // likewise
}

func (h *realHome) start() {
	h.stage = privateStage(h.t)
	h.addresses.Clear()
	h.emptyAlbum()
}

func (h *realHome) emptyAlbum() {
	album := h.folder + life.AlbumSuffix
	mustShell(h.t, fmt.Sprintf("rm -rf %[1]s; mkdir %[1]s; touch %[1]s/cover", album))
	h.t.Cleanup(func() { os.RemoveAll(album) })
}

func (h *realHome) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *realHome) Release(b life.Build) {
	volumes := map[string]any{}
	if b.Volume != "" {
		volumes[b.Volume] = map[string]any{}
	}
	variables := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "FLAW=" + string(b.Flaw)}
	for name, value := range b.Variables() {
		variables = append(variables, name+"="+value)
	}
	h.registry.pushLike("example/service:1", b.Repository, []string{b.Tag, b.Version}, map[string]any{
		"Entrypoint": []string{"sh", "-c", lifeSoftware, b.Mark()},
		"Cmd":        nil,
		"Env":        variables,
		"Labels":     map[string]string{"org.opencontainers.image.version": b.Version},
		"Volumes":    volumes,
	})
}

func (h *realHome) Serve(round func()) { h.round = round }

func (h *realHome) Apply(c life.Command) (run life.Run) {
	addresses := h.configure(c)
	arguments := []string{"plan", "-json", "-input=false", "-lock=false", "-out=plan"}
	if c.Target != "" {
		arguments = append(arguments, "-target="+addresses[c.Target])
	}
	if c.Replace != "" {
		arguments = append(arguments, "-replace="+addresses[c.Replace])
	}
	planned, err := h.run.w.Run(h.t.Context(), arguments...)
	h.must(err)
	run.Planned = messagesIn(planned.Text)
	run.Log = planned.Text
	if planned.Code != 0 {
		return run
	}
	ctx, stop := context.WithTimeout(h.t.Context(), 20*time.Minute)
	var clients sync.WaitGroup
	clients.Go(func() {
		for ctx.Err() == nil {
			h.round()
			time.Sleep(300 * time.Millisecond)
		}
	})
	h.applyPlan(ctx, c.KillAt, &run)
	stop()
	clients.Wait()
	h.findAddresses()
	return run
}

// configure writes the configuration, and returns the address of each resource.
func (h *realHome) configure(c life.Command) map[string]string {
	addresses, blocks := map[string]string{}, map[string]map[string]any{}
	imports := []any{}
	for _, r := range c.Resources {
		addresses[r.Name] = r.Type + "." + r.Name
		if slices.Contains(c.Imports, r.Name) {
			imports = append(imports, map[string]any{"to": addresses[r.Name], "id": r.Arguments["name"]})
		}
		after := []string{}
		for _, name := range r.After {
			after = append(after, addresses[name])
		}
		r.Arguments["depends_on"] = after
		if blocks[r.Type] == nil {
			blocks[r.Type] = map[string]any{}
		}
		blocks[r.Type][r.Name] = r.Arguments
	}
	text, err := json.MarshalIndent(map[string]any{"resource": blocks, "import": imports}, "", " ") // the CLI quotes a line of it
	h.must(err)
	drained, _ := json.Marshal(c.Drained)
	h.run.write(strings.Replace(h.provider(), "  project =", "  drain_nodes = "+string(drained)+"\n  project =", 1))
	h.run.file("home.tf.json", string(text))
	return addresses
}

var stepInLog = regexp.MustCompile(`provider\.terraform-provider-homelabops: [^:]+: `)

// applyPlan applies the saved plan. It kills the CLI and the provider at a line of the provider's log, unless killAt is 0.
func (h *realHome) applyPlan(ctx context.Context, killAt int, run *life.Run) {
	var output, logged bytes.Buffer
	cmd := h.run.w.Command(ctx, "apply", "-json", "-input=false", "-lock=false", "plan")
	cmd.Env = append(cmd.Env, "TF_LOG_PROVIDER=INFO")
	cmd.Stdout = &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	log, err := cmd.StderrPipe()
	h.must(err)
	h.must(cmd.Start())
	steps := 0
	for lines := bufio.NewScanner(io.TeeReader(log, &logged)); !run.Killed && lines.Scan(); {
		if stepInLog.MatchString(lines.Text()) {
			steps++
			run.Killed = steps == killAt
		}
	}
	if run.Killed {
		h.must(syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
	}
	_, _ = io.Copy(&logged, log)
	_ = cmd.Wait() // the messages have the outcome
	if run.Killed {
		time.Sleep(3 * time.Second) // Incus finishes what it was asked to do
		h.expireLocks()
	}
	run.Applied = messagesIn(output.String())
	run.Log += output.String() + logged.String()
}

// messagesIn reads the diagnostics of the provider from the output of a command with -json.
func messagesIn(output string) (all []life.Message) {
	for line := range strings.Lines(output) {
		var event struct {
			Diagnostic struct{ Severity, Summary, Detail, Address string }
		}
		_ = json.Unmarshal([]byte(line), &event) // other lines have no diagnostic
		if d := event.Diagnostic; d.Severity == "error" || d.Address != "" {
			_, resource, _ := strings.Cut(d.Address, ".")
			all = append(all, life.Message{Resource: resource, Title: d.Summary, Text: d.Detail, Error: d.Severity == "error"})
		}
	}
	return all
}

func (h *realHome) Instances() (all []incus.Instance) {
	h.must(json.Unmarshal([]byte(h.incus("list", "--format", "json")), &all))
	return all
}

func (h *realHome) findAddresses() {
	for _, i := range h.Instances() {
		h.nodes.Store(i.Name, i.Location)
		if i.State == nil {
			continue
		}
		for _, a := range i.State.Network["eth0"].Addresses {
			if a.Family == "inet" {
				h.addresses.Store(i.Name, a.Address)
			}
		}
	}
}

func (h *realHome) address(instance string) any {
	address, _ := h.addresses.LoadOrStore(instance, "127.0.0.1") // nothing answers there before the first apply has ended
	return address
}

func (h *realHome) Send(w life.Write) bool {
	query := w.File + "?" + strings.Trim(w.Text, "<>")
	url := map[life.Way]string{
		life.ByPort:      fmt.Sprintf("http://127.0.0.1:%d/cgi-bin/write?%s", life.ShopPort, query),
		life.ByProxy:     fmt.Sprintf("http://127.0.0.1:%d/cgi-bin/via?%s?%s", life.ProxyPort, w.Instance, query),
		life.ByDependent: fmt.Sprintf("http://%s:%d/cgi-bin/via?%s?%s", h.address(w.Via), life.SoftwarePort, h.address(w.Instance), query),
		life.ByAddress:   fmt.Sprintf("http://%s:%d/cgi-bin/write?%s", h.address(w.Instance), life.SoftwarePort, query),
	}[w.Way]
	return isAcknowledged(url, new(net.Dialer).DialContext)
}

func isAcknowledged(url string, dial func(ctx context.Context, network, address string) (net.Conn, error)) bool {
	client := http.Client{Timeout: 3 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	response, err := client.Get(url)
	if err != nil {
		time.Sleep(100 * time.Millisecond)
		return false
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	return err == nil && string(answer) == "acknowledged"
}

func (h *realHome) poolFolder() string {
	return filepath.Join(h.Server().Dir, "storage-pools", h.Pool())
}

// Copies reads the files where Incus keeps them in a Btrfs pool.
func (h *realHome) Copies() []life.Copy {
	return h.copiesIn(func(string) string { return h.poolFolder() })
}

func (h *realHome) copiesIn(poolOf func(node string) string) (all []life.Copy) {
	var volumes []incus.StorageVolume
	h.must(json.Unmarshal([]byte(h.onServer("query", "/1.0/storage-pools/"+h.Pool()+"/volumes/custom?recursion=1&project="+h.project)), &volumes))
	for _, v := range volumes {
		pool, folder := poolOf(v.Location), h.project+"_"+v.Name
		all = append(all, life.Copy{Volume: v, Content: h.contentOf(filepath.Join(pool, "custom", folder))})
		snapshots, err := filepath.Glob(filepath.Join(pool, "custom-snapshots", folder, "*"))
		h.must(err)
		for _, one := range snapshots {
			all = append(all, life.Copy{Volume: v, Snapshot: filepath.Base(one), Content: h.contentOf(one)})
		}
	}
	return all
}

func (h *realHome) contentOf(folder string) string {
	var all strings.Builder
	h.must(filepath.WalkDir(folder, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(file)
		all.Write(content)
		return err
	}))
	return all.String()
}

func (h *realHome) Folder(file string) string {
	content, _ := os.ReadFile(filepath.Join(h.folder, file)) // it may not exist yet
	return string(content)
}

func (h *realHome) Wait(time.Duration) time.Time { return time.Now() }

func (h *realHome) BackUp(to life.Destination, night bool) error {
	err := h.exec(h.t.Context(), to.Agent, "backup now")
	if night {
		h.must(h.exec(h.t.Context(), to.Agent, "backup check"))
	}
	return err
}

func (h *realHome) Backups(in life.Destination) (all []life.Backup) {
	var listed []struct {
		ID       string `json:"short_id"`
		Hostname string
		Time     time.Time
	}
	h.must(json.Unmarshal([]byte(h.shows(in.Agent, "backup restic snapshots --json")), &listed))
	for _, one := range listed { // oldest first
		all = append([]life.Backup{{ID: one.ID, Owner: one.Hostname, Time: one.Time}}, all...)
	}
	return all
}

func (h *realHome) Saved(in life.Destination, id string) string {
	return h.shows(in.Agent, "backup restic dump --no-lock "+id+" / | tr -d '\\0'")
}

func (h *realHome) Reboot() {
	h.must(h.Lab.Reboot(h.t.Context()))
	time.Sleep(10 * time.Second) // DHCP
	h.findAddresses()
}

// FillPool reserves the space, which writes nothing to the pool's sparse file.
func (h *realHome) FillPool() (free func()) {
	filler := filepath.Join(h.poolFolder(), "filler")
	file, err := os.Create(filler)
	h.must(err)
	defer file.Close()
	var size int64
	for step := int64(1 << 30); step >= 4096; {
		if err := syscall.Fallocate(int(file.Fd()), 0, size, step); err == nil {
			size += step
		} else {
			step /= 2
		}
	}
	return func() { mustShell(h.t, "rm "+filler+" && btrfs filesystem sync "+h.poolFolder()) }
}

func (h *realHome) LoseState() { mustShell(h.t, "rm -f "+h.run.w.Dir+"/terraform.tfstate*") }

func (h *realHome) Lose() {
	h.Delete(h.t)
	mustShell(h.t, "rm -f "+h.folder+"/*")
	h.start()
}
