//go:build lab

package acceptance_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// reporting returns an App of the image lab/reporter.
func reporting(name, tag, arguments string) string {
	return fmt.Sprintf(`
resource "homelabops_app" %[1]q {
  name     = %[1]q
  type     = "generic-stateful"
  image    = "docker:lab/reporter:%[2]s"
  replicas = 1
  restart  = false
  volumes  = { data = { path = "/data", retain = false } }
  rollout  = { min_healthy_time = "0s", settle_time = "0s", healthy_deadline = "60s" }
  health = {
    exec     = { command = ["sh", "-c", "echo $(id -u):$(id -g) $(pwd) $HOME $KEPT $${FROM_IMAGE-unset}. >/tmp/check; test -e /tmp/ready"] }
    interval = "500ms"
  }
  %[3]s
}
`, name, tag, arguments)
}

// TestOfficialProcessRunsAsInDocker compares what a program sees with what Docker documents. Its log is the table in the guide on images.
func TestOfficialProcessRunsAsInDocker(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(user string) string {
		return s.provider() + reporting("plain", "1.0", `
  args        = ["", "a b", "it's", "\"q\"", "back\\slash", "$HOME *", "#x"]
  environment = { "discovery.type" = "single-node", FROM_IMAGE = "" }
  shm_size    = "256m"
  tmpfs       = ["/cache:size=8m,mode=0700,uid=1000"]
  extra_hosts = ["nas:192.0.2.7", "server=host-gateway"]`) + reporting("named", "1.1", `
  user               = "`+user+`"
  command            = ["report", "two\nlines\n"]
  args               = ["'both' \"quotes\" \\n\r", ""]
  environment        = { "discovery.type" = "single-node" }
  secrets_wo         = { key = "hush" }
  secrets_wo_version = 1`) + reporting("init", "1.1", "init = true\nstdin_open = true") +
			reporting("daemon", "1.1", "init = true\n"+`command = ["sh", "-c", "report &"]`) +
			reporting("privileged", "1.1", `user = "other"`+"\n"+`config = { "security.privileged" = "true" }`)
	}
	run.apply(config("other"))
	run.settled()
	file := func(instance, name string) string {
		out, _ := s.Incus(t.Context(), "file", "pull", "--project", s.project, instance+"/tmp/"+name, "-")
		return strings.TrimSuffix(out, "\n")
	}
	in := func(instance, script string) string {
		return strings.TrimSpace(s.incus("exec", instance, "--", "sh", "-c", script))
	}
	variables := func(instance string, names ...string) string {
		all := slices.DeleteFunc(strings.Split(file(instance, "environment"), "\n"), func(line string) bool {
			name, _, _ := strings.Cut(line, "=")
			return !slices.Contains(names, name)
		})
		return strings.Join(slices.Sorted(slices.Values(all)), " ")
	}
	row := func(topic, docker, here string) {
		t.Helper()
		if t.Logf("| %-28s | %-62q | %q", topic, docker, here); here != docker {
			t.Errorf("%s: got %q, want %q", topic, here, docker)
		}
	}
	t.Logf("| %-28s | %-62s | %s", "", "Docker", "here")
	row("input", "/dev/null", in("plain", "readlink /proc/1/fd/0"))
	row("stdin_open", "terminal", in("init", "test -t 0 </proc/1/fd/0 && echo terminal"))
	row("process ID", "1", file("plain", "pid"))
	row("args", `[first][][a b][it's]["q"][back\slash][$HOME *][#x]`, file("plain", "arguments"))
	row("command and args", "[two\nlines\n]['both' \"quotes\" \\n\r][]", file("named", "arguments"))
	row("process ID with line breaks", "1", file("named", "pid"))
	row("environment", "FROM_IMAGE= KEPT=image discovery.type=single-node", variables("plain", "FROM_IMAGE", "KEPT", "discovery.type"))
	row("image's user, directory", "1000:1000 /srv", file("plain", "user"))
	row("user by name", "1001:1001 /srv", file("named", "user"))
	row("its environment", "HOME=/home/other discovery.type=single-node", variables("named", "HOME", "discovery.type"))
	row("its volume and secret", "1001:1001 1001", in("named", "echo $(stat -c %u:%g /data) $(stat -c %u /etc/homelab-ops/secrets/key)"))
	row("its groups", "1001 2000", file("named", "groups"))
	row("groups, privileged", "1001 2000", file("privileged", "groups"))
	row("groups, unprivileged", "1000 2000", file("plain", "groups"))
	row("exec check", "1000:1000 /srv /home/app image .", file("plain", "check"))
	row("exec check, user by name", "1001:1001 /srv /home/other image image.", file("named", "check"))
	row("shm_size, tmpfs (KiB)", "262144 8192", in("plain", "echo $(df -k /dev/shm /cache | awk 'NR > 1 { print $2 }')"))
	row("tmpfs mode, owner", "700 1000", in("plain", "stat -c '%a %u' /cache"))
	gateway := in("plain", "ip route | awk '/^default/ { print $3 }'")
	row("extra_hosts", "127.0.0.1 192.0.2.7 "+gateway, in("plain", `echo $(awk '$1 !~ /:/ && $2 ~ /^(localhost|nas|server)$/ { print $1 }' /etc/hosts)`))
	row("own name in /etc/hosts", "1", in("plain", "grep -cw $(hostname) /etc/hosts"))
	row("no args", "[first][from the image]", file("init", "arguments"))
	if pid := file("init", "pid"); pid == "1" {
		t.Error("with init = true, the program is process 1")
	}

	before := s.incus("list", "--format", "csv", "--columns", "np")
	outputHas(t, run.fails(config("missing")), `the image has no user "missing"`)
	if after := s.incus("list", "--format", "csv", "--columns", "np"); after != before {
		t.Errorf("a missing user changed the instances from %q to %q", before, after)
	}

	outputHas(t, run.fails(config("other")+reporting("typo", "1.1", `command = ["no-such-program"]`)), `"no-such-program": executable file not found`)

	for _, stop := range [][3]string{
		{"plain", "image's stop signal", "SIGQUIT"}, {"named", "no stop signal", "SIGTERM"}, {"init", "init", "SIGTERM"}, {"daemon", "daemon", "SIGTERM"},
	} {
		s.incus("stop", stop[0], "--timeout", "60")
		row(stop[1]+", 3 s", stop[2]+" saved", file(stop[0], "signal")+" "+file(stop[0], "saved"))
	}
	s.incus("file", "delete", "plain/tmp/ready")
	s.incus("start", "plain")
	in("plain", "until [ -e /tmp/ready ]; do sleep 0.1; done; (sleep 0.5; kill -USR1 1) >/dev/null 2>&1 &")
	status := ""
	for end := time.Now().Add(time.Minute); status != "STOPPED" && time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		status = strings.TrimSpace(s.incus("list", "plain", "--format", "csv", "--columns", "s"))
	}
	row("main process ends, daemon", "STOPPED", status)
	if _, err := s.Incus(t.Context(), "exec", "--project", s.project, "plain", "--", "true"); err == nil {
		t.Error("the instance runs again")
	}
	run.destroy()
}
