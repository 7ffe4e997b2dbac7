//go:build lab

package acceptance_test

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// rehearsed adds rollout.rehearse to the result of stack.
func rehearsed(config string) string {
	return strings.Replace(config, "rollout = {", "rollout = { rehearse = true,", 1)
}

// prying tries all that a sandbox must prevent. Release 3 does so at its start, and then fails.
const prying = `volumes: {db: , media: }
configs:
  try:
    content: |
      try() { if timeout 10 sh -c "$$2" >/dev/null 2>&1; then echo "$$1=yes"; else echo "$$1=no"; fi; }
      (
        try db 'wget -O - http://db:8080/name | grep ^$${HOMELABOPS_APP%-web}-db' &
        try live 'wget -O - http://${LIVE}:8080/name' &
        try mail 'wget -O - http://${MAIL}:25/name' &
        try server "wget -O - http://$$(ip route | sed -n 's|0/24 dev eth0.*|1|p'):${PORT}/" &
        try lan 'wget -O - http://${GATEWAY}:${PORT}/' &
        nslookup $$HOMELABOPS_APP.other.example ${GATEWAY} >/dev/null 2>&1 &
        try hostname 'hostname | grep -x shop-web' &
        try read 'ls /shared/photo' &
        try write 'touch /shared/$$HOMELABOPS_APP' &
        nslookup $$HOMELABOPS_APP.own.example >/dev/null 2>&1
        wait
      ) | sort | xargs
services:
  db: {image: "example/service:1", restart: always, volumes: [db:/cache]}
  web:
    image: example/service:${TAG}
    restart: always
    depends_on: [db]
    entrypoint: [sh, -c, '[ $$RELEASE != 3 ] || echo "$$(cat /cache/rows): $$(sh /try)"; exec service']
    healthcheck: {test: [CMD, test, -e, /tmp/www/name], interval: 1s, start_period: 3m}
    configs: [try]
    ports: ["39056:8080"]
    devices: [/dev/zero:/dev/stick]
    environment: {STANDIN_DATA: /cache, STANDIN_FAILS: 1}
    volumes: [media:/cache, "${FOLDER}:/shared"]
`

// upstreamResolver becomes the server's name server, and returns the questions that it has got. It knows no name.
// It must not refuse them: dnsmasq would then not answer at all, also in the tests that run beside this one.
func upstreamResolver(t *testing.T) func() string {
	socket, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.56:53")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	changeServer(t, "echo nameserver 127.0.0.56 >>/etc/resolv.conf", "sed -i /127.0.0.56/d /etc/resolv.conf")
	var asked atomic.Pointer[string]
	asked.Store(new(""))
	go func() {
		packet := make([]byte, 1500)
		for n, from, err := socket.ReadFrom(packet); err == nil; n, from, err = socket.ReadFrom(packet) {
			asked.Store(new(*asked.Load() + string(packet[:n])))
			packet[2] |= 0x80 // a response
			packet[3] = 0x83  // recursion is available, and the name does not exist
			_, _ = socket.WriteTo(packet[:n], from)
		}
	}()
	return func() string { return *asked.Load() }
}

func TestOfficialSandboxLetsNothingOut(t *testing.T) {
	s, folder := newStage(t), serverFolder(t)
	asked, run := upstreamResolver(t), s.cli()
	mustShell(t, "touch "+folder+"/photo")
	base := s.provider() + `resource "homelabops_instance" "mail" {
  name        = "mail"
  image       = "example/service:1"
  environment = { STANDIN_PORTS = "25 8080" }
  rollout     = { min_healthy_time = "0s", settle_time = "0s" }
}
`
	run.apply(base)
	run.file("shop/compose.yaml", prying)
	live, fixed := "db", fmt.Sprintf("MAIL = %q, GATEWAY = %q, PORT = %d, FOLDER = %q",
		s.addressOf("mail"), s.gateway(), serveOn(t, "0.0.0.0", func(http.ResponseWriter, *http.Request) {}).Port, folder)
	config := func(tag int) string {
		return base + rehearsed(stack("shop", fmt.Sprintf("variables = { TAG = %d, LIVE = %q, %s }", tag, live, fixed)))
	}
	run.apply(config(1))
	s.inside("shop-web", "echo row >/cache/rows")
	s.prints("shop-web", "sh /try", "db=yes hostname=yes lan=yes live=yes mail=yes read=yes server=yes write=yes")
	started := s.instance("shop-web").LastUsedAt
	untouched := func() {
		t.Helper()
		s.isTidy()
		s.prints("shop-web", "cat /cache/rows; ls /shared", "row\nphoto\nshop-web")
		if !s.instance("shop-web").LastUsedAt.Equal(started) {
			t.Error("the old version was stopped")
		}
	}

	live = s.addressOf("shop-db")
	out := run.fails(config(3))
	for _, text := range []string{
		"Error: Rehearsal failed", "row: db=yes hostname=yes lan=no live=no mail=no read=yes server=no write=no", "the migration failed",
		"The sandbox lacks the internet, your network, other stacks and Apps, device", "The old version was never stopped",
	} {
		says(t, out, text)
	}
	untouched()
	for _, server := range []string{"\x03own", "\x05other"} {
		if !strings.Contains(asked(), "shop-web"+server) || strings.Contains(asked(), temporary.SandboxName("shop")+"-web"+server) {
			t.Errorf("only the question of the live service must pass the %q name server: %q", server, asked())
		}
	}

	run.write(config(2))
	run.signalAt(temporary.SandboxName("shop")+"-db: start", syscall.SIGINT)
	untouched()
	for _, line := range []string{"clone the volumes", temporary.SandboxName("shop") + "-web: start"} {
		run.killAt(line)
		s.expireLocks()
	}
	out = run.applies(config(2))
	says(t, out, "Sandbox is left")
	started = s.instance("shop-web").LastUsedAt
	untouched()

	run.write(config(1))
	run.killAt(temporary.SandboxName("shop") + "-db: start")
	s.expireLocks()
	run.destroy()
	s.isTidy()
	if left := s.incus("network", "acl", "list", "--format", "json"); strings.Contains(left, s.project) {
		t.Errorf("left: %s", left)
	}
}

func TestOfficialDrillFindsADamagedBackup(t *testing.T) {
	s := newStage(t)
	run, base := s.cli(), s.provider()+offsite(serverFolder(t))
	run.file("ledger/compose.yaml", ledger)
	const monthly = `drill_every = "30d"`
	config := func(tag int) string {
		return base + stack("ledger", backedUp(monthly)) + wikiWithDatabase(tag, "rehearse = true", backedUp(monthly))
	}
	run.apply(config(1))
	run.settled()
	s.inside("ledger-db", psql(thousandRows))
	s.inside("wiki", "echo row >/cache/rows")
	unwrap := s.wrapRestic("backup", "! cd $2/ledger-db/global || printf damaged | dd of=pg_control bs=1 seek=20 conv=notrunc")
	s.backUp()
	unwrap()
	out := run.fails(config(1))
	for _, text := range []string{`"due" -> "passed"`, "Error: Drill failed", "incorrect checksum in control file", "was healthy: wiki after"} {
		says(t, out, text)
	}
	s.prints("ledger-db", psql("select count(*) from rows"), "1000")
	s.isTidy()

	s.backUp("ledger")
	out = run.fails(config(3))
	for _, text := range []string{"was healthy: ledger-db after", "Error: Rehearsal failed", "the migration failed"} {
		says(t, out, text)
	}
	s.prints("wiki", "cat /cache/rows", "row")
	out = run.applies(config(2) + `data "homelabops_backups" "all" { backup = homelabops_backup.offsite.id }
output "drilled" { value = join(" ", [for name, s in data.homelabops_backups.all.status : name if s.last_drill != null]) }`)
	says(t, out, `drilled = "ledger wiki"`)
	run.settled()
	s.isTidy()
}
