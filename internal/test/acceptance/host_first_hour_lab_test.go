//go:build lab

package acceptance_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// hardened is a service with the keys that only a whole server can honour. Its PATH has none of the server's programs.
const hardened = `  hardened:
    image: example/service:1
    restart: always
    entrypoint: [/bin/sh, -c, "echo $$PATH >/tmp/path; PATH=/usr/bin:/bin; exec /usr/local/bin/service"]
    environment: {PATH: /opt/app/bin}
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [CHOWN]
    mem_limit: 64m
    cpus: 0.5
    ulimits: {memlock: -1, nofile: {soft: 1000, hard: 2000}}
`

// TestOnHostFirstHour follows the README's stack as a new user would, on a server with AppArmor and a firewall that admits only its administrator.
func TestOnHostFirstHour(t *testing.T) {
	host := lab.AttachHost(t)
	r := newLearner(t, "")
	host.Shell(t, "cp -a /etc/ufw /root/ufw; ufw --force reset; ufw allow 22,8443,8444/tcp; ufw --force enable")
	t.Cleanup(func() {
		host.Shell(t, "systemctl stop firewalld; cp -a /root/ufw /etc; rm -r /root/ufw; ufw --force enable; ufw reload")
	})
	t.Log(host.Shell(t, "ufw status verbose; readlink /bin/sh; cat /sys/kernel/security/lsm"))
	address, _, _ := strings.Cut(host.Shell(t, "hostname -I"), " ")
	page := "http://" + address + ":8080"

	r.opensFirewall(host, "ufw")
	r.cli.settled()
	host.Shell(t, "ufw allow 8080/tcp")
	answers(t, nil, page+"/release", "2.7.4")
	r.writes("first")

	broken := "    " + fromPage(t, tutorialPage, "Break it", "yaml")
	r.edits("compose.yaml", "    ports:", broken+"    ports:")
	outputHas(t, r.types(1, tfApply), "Error: Rolled back", "migration failed")
	answers(t, nil, page+"/rows", "first")
	r.edits("compose.yaml", broken, "")

	r.cli.file("backup.tf", offsite(host.Shell(t, "mktemp -d /var/tmp/repository-XXXXXX")))
	r.sets(backedUp())
	r.opensFirewall(host, "ufw") // for the bridge of the agent
	r.backUp()
	r.hasBackups("dashboard", "complete")

	r.edits("compose.yaml", "services:\n", "services:\n"+hardened)
	r.types(0, tfApply)
	r.isHardened(host)
	r.cli.settled()

	host.Shell(t, "ufw disable; firewall-offline-cmd --add-port=8443-8444/tcp --add-port=8080/tcp; systemctl start firewalld")
	r.incus("stop", "dashboard-heimdall")
	r.opensFirewall(host, "firewall-cmd")
	answers(t, nil, page+"/rows", "first")

	denials := host.Shell(t, `journalctl --boot --output cat | grep 'apparmor="DENIED"' | sed 's/.*apparmor=//; s/ pid=[0-9]*//' | sort | uniq -c`)
	if denials != "" {
		t.Errorf("AppArmor has denied:\n%s", denials)
	}
	r.types(0, "terraform destroy")
}

// opensFirewall applies, runs the commands of a firewall that the error prints, and applies again.
func (r *learner) opensFirewall(host lab.Host, program string) {
	r.t.Helper()
	out := r.types(1, tfApply)
	commands := regexp.MustCompile(`(?m)^  `+program+` .*$`).FindAllString(out, -1)
	if !words("no answer from the bridge").MatchString(out) || len(commands) == 0 {
		r.t.Fatal("the error lacks the bridge or the commands")
	}
	r.t.Log(host.Shell(r.t, "set -e\n"+strings.Join(commands, "\n")))
	r.types(0, tfApply)
}

// isHardened checks the effect of each key of hardened. The server's view is the judge of the limits.
func (r *learner) isHardened(host lab.Host) {
	r.t.Helper()
	instance := r.project + "_dashboard-hardened"
	process := "/proc/" + r.finds(`PID: (\d+)`, r.incus("info", "dashboard-hardened"))
	for command, want := range map[string]string{
		"cat " + process + "/attr/current":                           `incus-` + instance + `.*\(enforce\)`,
		"cat " + process + "/root/tmp/path":                          `^/opt/app/bin$`,
		"cat /sys/fs/cgroup/lxc.payload." + instance + "/memory.max": `^67108864$`,
		"cat /sys/fs/cgroup/lxc.payload." + instance + "/cpu.max":    `^50000 100000$`,
		"cat " + process + "/limits":                                 `(?s)open files +1000 +2000 .*locked memory +unlimited +unlimited`,
	} {
		if got := host.Shell(r.t, command); !regexp.MustCompile(want).MatchString(got) {
			r.t.Errorf("%s: got %q, want %s", command, got, want)
		}
	}
	const tries = `PATH=/usr/bin:/bin; touch /file /tmp/file; chown 1 /tmp/file; true`
	out := r.types(0, "incus exec dashboard-hardened -- /.launcher exec /bin/sh -c '"+tries+"'")
	outputHas(r.t, out, "/file: Read-only file system", "/tmp/file: Operation not permitted")
}
