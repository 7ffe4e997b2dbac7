//go:build lab

package acceptance_test

import (
	"bufio"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// twoServices has a database that release 3 of web damages through a shared volume, and a volume of its own.
const twoServices = `services:
  db: {image: "example/service:1", restart: always, volumes: [db:/data]}
  web:
    image: example/service:${TAG}
    restart: always
    ports: ["39080:8080"]
    environment: {STANDIN_DATA: /db /media, STANDIN_FAILS: 1}
    volumes: [db:/db, media:/media]
    depends_on: [db]
volumes: {db: , media: }
`

// killAt applies, and kills the CLI and the provider when the log has a text.
func (c *cli) killAt(text string) {
	c.t.Helper()
	c.signalAt(text, syscall.SIGKILL)
}

func (c *cli) signalAt(text string, signal syscall.Signal) {
	c.t.Helper()
	c.signalAfter(text, func() {}, signal)
}

// signalAfter is signalAt, and first waits for something that follows the text.
func (c *cli) signalAfter(text string, await func(), signal syscall.Signal) {
	c.t.Helper()
	cmd := c.w.Command(c.t.Context(), "apply", "-auto-approve", "-lock=false")
	cmd.Env, cmd.SysProcAttr = append(cmd.Env, "TF_LOG_PROVIDER=INFO"), &syscall.SysProcAttr{Setpgid: true}
	log, err := cmd.StderrPipe()
	if err != nil || cmd.Start() != nil {
		c.t.Fatalf("could not start the CLI: %v", err)
	}
	defer func() { _ = cmd.Wait() }() // it is killed
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if strings.Contains(lines.Text(), text) {
			await()
			_ = syscall.Kill(-cmd.Process.Pid, signal) // if that fails, the checks of the test do too
			_, _ = io.Copy(io.Discard, log)
			return
		}
	}
	c.t.Fatalf("the apply never logged %q", text)
}

// TestOfficialStackConvergesAfterAKill kills an update that damages the data. The unit tests kill it after each write.
func TestOfficialStackConvergesAfterAKill(t *testing.T) {
	t.Parallel()
	lines := []string{"take restore point", "shop-db passed its health gate", "roll back: could not", "restore volume shop-media"}
	for n, text := range sample.Of(t, 2, lines) {
		t.Run(text, func(t *testing.T) {
			s := newStage(t)
			run := s.cli()
			run.file("shop/compose.yaml", strings.Replace(twoServices, "39080", fmt.Sprint(39080+n), 1))
			config := func(tag int) string {
				return s.provider() + stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag))
			}
			run.apply(config(1))
			s.inside("shop-web", "echo row >/db/rows; echo row >/media/rows")
			run.write(config(3))
			run.killAt(text)
			s.expireLocks()
			release := 1 + n%2
			run.apply(config(release))
			s.prints("shop-web", "cat /db/rows /media/rows; echo $RELEASE; "+fetch("db:8080/name"), fmt.Sprintf("row\nrow\n%d\nshop-db", release))
			run.settled()
			run.destroy()
		})
	}
}

// TestOnHostStack runs a stack on OVN and ZFS.
func TestOnHostStack(t *testing.T) {
	h := lab.AttachHost(t)
	s := newStageOn(t, h.Lab)
	run, listen := s.cli(), h.OverlayAddress(t, 38).String()
	run.file("shop/compose.yaml", twoServices)
	config := func(tag int) string {
		return s.provider() + strings.Replace(stack("shop",
			fmt.Sprintf("variables = { TAG = %d }", tag), `uplink = "incusbr0"`, fmt.Sprintf("listen_address = %q", listen)), `"3m"`, `"10m"`, 1)
	}
	serves := func() {
		t.Helper()
		s.prints("shop-web", "cat /db/rows /media/rows; echo $RELEASE; "+fetch("db:8080/name"), "row\nrow\n1\nshop-db")
		awaitAnswers(t, "http://"+listen+":39080/release", 1)
	}
	run.apply(config(1))
	overlay := network.Network{Project: s.project, Owner: "shop"}.Name()
	h.Shell(t, "ip route replace "+listen+" via $(incus network get "+overlay+" volatile.network.ipv4.address)") // see OverlayAddress
	s.inside("shop-web", "echo row >/db/rows; echo row >/media/rows")
	serves()
	run.rollsBack(config(3), failedMigration)
	serves()
	run.write(config(1))
	run.settled()
	run.destroy()
}

// fillsThePool is a service that overwrites its rows, fills its pool and fails, if FILL is set.
const fillsThePool = `services:
  web:
    image: example/service:1
    restart: always
    environment: {FILL: "${FILL:-}"}
    entrypoint: [sh, -c, '[ -z "$$FILL" ] || { echo new >/data/rows; for n in 1 2 3; do cat /dev/urandom >/data/$$n; sync; done; exit 1; }; exec service']
    healthcheck: {test: [CMD, test, -e, /tmp/www/release]}
    volumes: [data:/data]
volumes: {data: }
`

// TestOfficialStackRollsBackInAFullPool has two small pools. Btrfs can take a snapshot when it is full, but a dir pool has to copy.
func TestOfficialStackRollsBackInAFullPool(t *testing.T) {
	t.Parallel()
	folder := serverFolder(t)
	mustShell(t, "mount -t tmpfs -o size=64m tmpfs "+folder)
	s := privateStage(t)
	s.onServer("storage", "create", "copies", "dir", "source="+folder)
	s.onServer("storage", "create", "small", "btrfs", "size=256MiB")
	run := s.cli()
	run.file("shop/compose.yaml", fillsThePool)
	config := func(name, pool, fill string) string {
		return s.provider() + stackLike(name, "shop", fmt.Sprintf("storage_pool = %q", pool), fmt.Sprintf("variables = { FILL = %q }", fill))
	}
	run.apply(config("shop", "copies", ""))
	s.inside("shop-web", "echo before >/data/rows")
	out := run.fails(config("shop", "copies", "yes"))
	outputHas(t, out, "Error: Rollback failed", "the main process of shop-web exited", "rollout.keep_failed_data = false")
	run.apply(strings.Replace(config("shop", "copies", ""), "rollout = {", "rollout = { keep_failed_data = false,", 1))
	s.prints("shop-web", "cat /data/*", "before")
	run.settled()

	run.apply(config("blog", "small", ""))
	s.inside("blog-web", "echo before >/data/rows")
	out = run.rollsBack(config("blog", "small", "yes"), "the main process of blog-web exited")
	outputHas(t, out, "Warning: Pool is nearly full")
	s.prints("blog-web", "cat /data/*", "before")
	s.incus("storage", "volume", "snapshot", "delete", "small", "blog-data", named(t, out, `delete small blog-data (blog-failed-[0-9-]+)`)[0])
	soon(t, "the space is free again", func() error {
		return s.exec(t.Context(), "blog-web", "dd if=/dev/urandom of=/data/more bs=1M count=20")
	})
}
