//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

const (
	staticShop = `services:
  db: {image: "example/service:1", restart: always, volumes: [db:/data]}
  cache: {image: "example/service:1", restart: always}
  web:
    image: example/service:${TAG}
    restart: always
    container_name: shop
    ports: ["39177:8080"]
    networks: [default, edge]
    environment: {STANDIN_DATA: /db, STANDIN_FAILS: 1}
    volumes: [db:/db]
    depends_on: [db]
volumes: {db: }
networks: {edge: {external: true}}
`
	staticBlog = `services:
  web: {image: "example/service:1", restart: always, container_name: blog, networks: [edge]}
networks: {edge: {external: true}}
`
)

// dhcpTraces returns what DHCP keeps on the server for an instance: its host file, its lease and the process of its client.
func (s *stage) dhcpTraces(instance string) (found []string) {
	s.t.Helper()
	bridge := filepath.Join(s.Server().Dir, "networks", app.NetworkOf(s.instance(instance).Devices["eth0"]))
	if files, _ := filepath.Glob(filepath.Join(bridge, "dnsmasq.hosts", "*"+instance+".eth0")); len(files) > 0 {
		found = append(found, "host file")
	}
	if leases, _ := os.ReadFile(filepath.Join(bridge, "dnsmasq.leases")); strings.Contains(string(leases), " "+s.addressOf(instance)+" ") {
		found = append(found, "lease")
	}
	processes, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, process := range processes {
		command, _ := os.ReadFile(process)
		if strings.Contains(string(command), "forknet\x00dhcp") && strings.Contains(string(command), s.project+"_"+instance+"/") {
			found = append(found, "client")
		}
	}
	return found
}

// TestOfficialStackLeavesDHCP lets the last release with DHCP deploy two stacks on a shared network. One of them changes over to static addresses, after a
// rollback, and after a kill and a reboot.
func TestOfficialStackLeavesDHCP(t *testing.T) {
	u := newStackUpgrade(t, "025ea623")
	u.now.file("shop/compose.yaml", staticShop)
	u.now.file("blog/compose.yaml", staticBlog)
	config := func(tag int) string {
		return u.withProvider(u.Socket(), stack("blog")+stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag)))
	}
	services := []string{"shop-db", "shop-cache", "shop-web"}
	addresses := map[string]string{}
	serves := func(release, traces string) {
		t.Helper()
		awaitAnswers(t, fmt.Sprintf("http://%s:39177/release", u.gateway()), 1)
		u.prints("shop-web", "cat /db/rows; echo $RELEASE; "+fetch("db:8080/name")+"; "+fetch("blog:8080/name"), "row\n"+release+"\nshop-db\nblog-web")
		u.prints("blog-web", fetch("shop:8080/release"), release)
		for _, name := range services {
			if got := strings.Join(u.dhcpTraces(name), ", "); got != traces || u.addressOf(name) != addresses[name] {
				t.Errorf("%s has the address %s and %q, want %s and %q", name, u.addressOf(name), got, addresses[name], traces)
			}
		}
	}
	reboot := func() {
		t.Helper()
		u.must(u.Reboot(t.Context()))
	}

	u.earlier.apply(config(1))
	u.inside("shop-web", "echo row >/db/rows")
	for _, name := range services {
		addresses[name] = u.addressOf(name)
	}
	resolvConf := u.inside("shop-db", "cat /etc/resolv.conf")
	u.now.write(config(1))
	u.plans()
	u.now.apply("") // stores the private state without the fields that only the earlier release has
	u.now.settled()

	says(t, u.now.rollsBack(config(3), failedMigration), "DHCP to a static address")
	serves("1", "host file, lease, client")
	u.now.write(config(1))
	u.now.settled()

	u.now.write(config(3))
	u.now.killAt("shop-db passed its health gate")
	reboot()
	u.expireLocks()
	u.now.apply(config(2))
	serves("2", "")
	u.prints("shop-db", "cat /etc/resolv.conf", resolvConf)
	u.now.settled()

	reboot()
	u.eventually("shop-web", fetch("blog:8080/name"), func(out string) bool { return strings.Contains(out, "blog-web") })
	serves("2", "")
	u.now.installCommand()
	says(t, u.now.runs("homelabops run --entrypoint sh shop cache -c '"+fetch("db:8080/name")+"'"), "shop-db")
	u.now.destroy()
	u.deleteVolumes()
}

// TestOfficialProgramChangesItsStaticAddress runs programs that ask for DHCP, and that flush eth0.
func TestOfficialProgramChangesItsStaticAddress(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	startsWith := func(script string) string {
		run.file("shop/compose.yaml", fmt.Sprintf(`services:
  db: {image: "example/service:1", restart: always}
  web: {image: "example/service:1", restart: always, cap_add: [NET_ADMIN], entrypoint: [sh, -ec, %q]}`, script+"; exec service"))
		return s.provider() + stack("shop")
	}

	run.apply(startsWith("busybox udhcpc -i eth0 -n -q -s /bin/true 2>/tmp/lease"))
	s.prints("shop-db", fetch("web:8080/name"), "shop-web")
	lease := s.inside("shop-web", "cat /tmp/lease")
	says(t, lease, "obtained")
	for _, service := range []string{"shop-db", "shop-web"} {
		if strings.Contains(lease, "lease of "+s.addressOf(service)+" ") {
			t.Errorf("DHCP has given out the address of %s:\n%s", service, lease)
		}
	}

	s.inside("shop-web", "busybox ip addr flush dev eth0")
	outputHas(t, run.planned(), `"no-address" ->`)
	run.apply("")
	s.prints("shop-db", fetch("web:8080/name"), "shop-web")

	if out := run.rollsBack(startsWith("busybox ip addr flush dev eth0"), "its program has removed"); strings.Contains(out, "ufw") {
		t.Errorf("the error blames the firewall:\n%s", out)
	}
	s.prints("shop-db", fetch("web:8080/name"), "shop-web")
	run.destroy()
}
