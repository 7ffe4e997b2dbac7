//go:build lab

package acceptance_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/kballard/go-shellquote"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/docker"
)

func TestOfficialDockerProcess(t *testing.T) { compareWithDocker(t, "process") }

func TestOfficialDockerFolders(t *testing.T) { compareWithDocker(t, "folders") }

func TestOfficialDockerFiles(t *testing.T) { compareWithDocker(t, "files") }

func TestOfficialDockerNetwork(t *testing.T) { compareWithDocker(t, "network", "example/dnsmasq:1") }

func TestOfficialDockerLife(t *testing.T) { compareWithDocker(t, "life") }

func TestOfficialDockerRun(t *testing.T) { compareWithDocker(t, "run") }

// side is where a scenario runs.
type side struct {
	folder  string
	shell   func(script string) error
	up      func(serverFolder string) error
	restart func() error
	seen    func(service string) (string, error)
	exec    func(user, script string) (string, error)
	run     func(arguments string) (string, error)
	network func(do func() error) error
}

func compareWithDocker(t *testing.T, topic string, furtherImages ...string) {
	t.Parallel()
	l, engine := lab.Attach(t), docker.Start(t, append(furtherImages, "library/probe", "library/capable", "library/dropping")...)
	holdImage(t, l, "library/probe:latest", topic)
	totals := map[string]int{}
	for _, s := range scenarios(t, topic) {
		t.Run(s.Name, func(t *testing.T) {
			verdict := "silent"
			defer func() { totals[verdict]++ }()
			want := s.Expect
			if want == "" {
				want = s.play(t, inDocker(t, engine, s))
			}
			got, said := s.asStack(&stage{Lab: l, t: t, project: l.Project(t)})
			t.Logf("the stack sees:\n%s", got)
			at := slices.IndexFunc(compose.Differences, func(d compose.Difference) bool { return d.Name == s.Differs })
			named := at >= 0 && words(compose.Differences[at].Text).MatchString(said)
			common := at >= 0 && compose.Differences[at].Common() // TestEachHonouredKeyAndEachDifferenceHasAScenario finds it in the manual
			switch diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(got, "\n")); {
			case want == "" || strings.Contains(want, "never: "):
				t.Errorf("the scenario doesn't work in Docker:\n%s", want)
			case at < 0 && diff != "":
				t.Errorf("-Docker +stack:\n%s", diff)
			case !words(s.Says).MatchString(said), at >= 0 && !common && !named:
				t.Errorf("a message is missing in:\n%s", said)
			case common && named:
				t.Errorf("the plan repeats what is true of each stack:\n%s", said)
			case at >= 0 && diff == "":
				t.Errorf("the difference %q is gone", s.Differs)
			case common:
				verdict = "documented"
				t.Logf("-Docker +stack:\n%s", diff)
			case at >= 0:
				verdict = "warned"
				t.Logf("-Docker +stack:\n%s", diff)
			case s.Expect != "":
				verdict = "unjudged"
			default:
				verdict = "same"
			}
		})
	}
	t.Logf("totals: same=%d warned=%d documented=%d silent=%d unjudged=%d",
		totals["same"], totals["warned"], totals["documented"], totals["silent"], totals["unjudged"])
}

// holdImage pulls an image, and keeps it with an alias until the test ends. Otherwise each destroy would delete it.
func holdImage(t *testing.T, l *lab.Lab, name, alias string) (fingerprint string) {
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	source := incus.ImageSource{Server: "https://docker.io", Protocol: "oci", Alias: name} // tools/incus7 redirects it
	if fingerprint, err = client.EnsureImage(t.Context(), source, "container"); err != nil {
		t.Fatal(err)
	}
	server := &stage{Lab: l, t: t}
	server.onServer("image", "alias", "create", alias, fingerprint)
	t.Cleanup(func() { server.onServer("image", "alias", "delete", alias) })
	return fingerprint
}

func inDocker(t *testing.T, engine *docker.Docker, s scenario) side {
	folder := filepath.Join(t.TempDir(), "shop")
	run := func(arguments ...string) error {
		_, err := engine.Compose(context.Background(), folder, arguments...)
		return err
	}
	t.Cleanup(func() {
		if err := run("down", "--volumes", "--timeout", "0"); err != nil {
			t.Error(err)
		}
	})
	return side{
		folder: folder, network: engine.InNetwork,
		shell:   func(script string) error { _, err := engine.Run(context.Background(), "sh", "-ec", script); return err },
		up:      func(string) error { return run("up", "--detach", "--pull", "never", fmt.Sprint("--wait=", s.Fails)) },
		restart: func() error { return run("restart", "a") },
		exec: func(user, script string) (string, error) {
			return engine.Run(t.Context(), "docker", "exec", "-u", user, "shop-a-1", "sh", "-c", script)
		},
		run: func(arguments string) (string, error) {
			return engine.Run(t.Context(), "sh", "-c", "cd "+folder+"; "+withInputAndStatus("docker compose run --rm -T "+arguments))
		},
		seen: func(service string) (string, error) {
			return engine.Run(t.Context(), "docker", "exec", "shop-"+service+"-1", "/bin/cat", "/dev/shm/seen")
		},
	}
}

// asStack returns what the services see, and what Terraform has printed.
func (s scenario) asStack(on *stage) (seen, said string) {
	t, run := on.t, on.cli()
	config := on.provider() + strings.Replace(stack("shop", s.Stack), `settle_time = "1s", healthy_deadline = "3m"`, `settle_time = "0s", `+s.Rollout, 1)
	command := func(arguments ...string) (string, error) {
		return on.Incus(t.Context(), append([]string{"--project", on.project}, arguments...)...)
	}
	seen = s.play(t, side{
		folder: filepath.Join(run.w.Dir, "shop"), network: func(do func() error) error { return do() },
		shell: func(script string) error { _, err := runShell(script); return err },
		up: func(server string) error {
			run.write(strings.ReplaceAll(config, "/SERVER", server))
			out, err := run.w.Apply(t.Context())
			if said += out.Text; err == nil && out.Code != 0 {
				err = errors.New(out.Text[max(0, strings.Index(out.Text, "Error: ")):])
			}
			return err
		},
		restart: func() error { _, err := command("restart", "shop-a", "--timeout", "30"); return err },
		exec: func(user, script string) (string, error) {
			run.installCommand()
			return on.shellIn(run).types(0, shellquote.Join("homelabops", "exec", "-T", "-u", user, "shop", "a", "sh", "-c", script)), nil
		},
		run: func(arguments string) (string, error) {
			run.installCommand()
			flags, rest, _ := strings.Cut(" "+arguments, " a ")
			return run.tries(withInputAndStatus("homelabops run --rm -T " + flags + " shop a " + rest))
		},
		seen: func(service string) (string, error) {
			if s.Then == "restart" { // downloads from a container that is ending keep Incus from starting it again
				if _, err := command("exec", "shop-"+service, "--", "/bin/cat", "/dev/shm/seen"); err != nil {
					return "", err
				}
			}
			return command("file", "pull", "shop-"+service+"/dev/shm/seen", "-")
		},
	})
	for _, key := range s.Config {
		seen += key + " = " + strings.TrimSpace(on.incus("config", "get", "shop-a", key)) + "\n"
	}
	run.destroy()
	return seen, said
}

// play runs a scenario, and returns what was seen.
func (s scenario) play(t *testing.T, on side) string {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server, err := os.MkdirTemp("/var/tmp", "server-") // unlike /tmp, it is on a disk
	must(errors.Join(err, os.Chmod(server, 0o755)))
	t.Cleanup(func() { os.RemoveAll(server) })
	write := func(name, content string) {
		file, mode := filepath.Join(on.folder, name), os.FileMode(0o644)
		if strings.HasPrefix(content, "#!") {
			mode = 0o755
		}
		must(errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(strings.ReplaceAll(content, "/SERVER", server)), mode)))
	}
	write("compose.yaml", s.text)
	for name, content := range s.Files {
		write(name, content)
	}
	script := func(text string) string {
		return "cd " + on.folder + "\n" + strings.ReplaceAll(text, "/SERVER", server)
	}
	defer func() { must(on.shell(script(s.After))) }()
	must(on.shell(script(s.Before)))
	if err := on.up(server); s.Fails && err != nil {
		return "fails"
	} else if must(err); s.Fails {
		t.Fatal("it has come up")
	}
	seen := s.look(on)
	switch s.Then {
	case "":
		return seen
	case "restart":
		must(on.restart())
		must(on.shell(script("touch /SERVER/restarted")))
	default:
		write(".env", s.Then)
		must(on.up(server))
	}
	return seen + "then\n" + s.look(on)
}

func (s scenario) look(on side) (all string) {
	for _, name := range slices.Sorted(maps.Keys(s.services)) {
		if len(name) > 1 {
			continue
		}
		seen, err := on.seen(name)
		for end := time.Now().Add(time.Minute); err != nil && time.Now().Before(end); seen, err = on.seen(name) {
			time.Sleep(300 * time.Millisecond)
		}
		if err != nil {
			seen = "never: " + err.Error()
		}
		for line := range strings.Lines(seen) {
			all += name + ": " + strings.TrimRight(line, " \n") + "\n"
		}
	}
	for _, user := range slices.Sorted(maps.Keys(s.Exec)) {
		output, err := on.exec(user, s.Exec[user])
		all += fmt.Sprintf("exec as %s: %s (%v)\n", user, strings.TrimSpace(output), err)
	}
	for _, arguments := range s.Run {
		output, err := on.run(arguments + " ")
		all += fmt.Sprintf("run %s: %s (%v)\n", arguments, strings.TrimSpace(output), err)
	}
	for _, address := range s.Connect {
		all += fmt.Sprintf("%s answers: %t\n", address, on.network(func() error { return knock(address) }) == nil)
	}
	return all
}

// knock returns an error unless a request to "PROTOCOL ADDRESS" gets an answer.
func knock(address string) error {
	protocol, address, _ := strings.Cut(address, " ")
	conn, err := net.DialTimeout(protocol, address, 10*time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	_, err = conn.Read(make([]byte, 1))
	return err
}

// withInputAndStatus returns a script that gives a command one line of input, and prints its standard output, and its exit status after a failure.
func withInputAndStatus(command string) string {
	return "echo typed | " + command + " 2>/dev/null || echo status $?"
}
