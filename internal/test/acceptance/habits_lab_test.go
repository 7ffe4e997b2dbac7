//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// household has one resource of each type. They have the same label and key.
type household struct {
	*stage
	run *cli

	label, key string
	suffix     string            // of each name
	lines      map[string]string // further arguments, by type
	blocks     string
	folder     string // has the repository
}

var (
	workloadTypes = []string{"stack", "app", "instance"}
	resourceTypes = slices.Concat(workloadTypes, []string{"backup", "monitor"})
)

const (
	householdFile = `{volumes: {data: }, services: {web: {image: "example/service:%s", command: serve, restart: always, ports: ["39811:8080"],
  environment: {STANDIN_DATA: /data}, volumes: [data:/data]}}}`
	householdWorkload = `image = "example/service:1"
  volumes = { data = { path = "/data" } }
  rollout = { min_healthy_time = "0s", settle_time = "0s" }`
)

func (h *household) name(kind string) string { return kind[:3] + h.suffix }

func (h *household) address(kind string) string {
	return fmt.Sprintf("homelabops_%s.%s[%q]", kind, h.label, h.key)
}

func (h *household) config() string {
	arguments := map[string]string{
		"stack":    `files = ["compose.yaml"]` + "\n" + quickStack,
		"app":      householdWorkload + "\nreplicas = 1\n" + `type = "generic-stateful"`,
		"instance": householdWorkload,
		"backup": `schedule = "@every 9000h"` +
			fmt.Sprintf("\nrepository = %q\nsecrets_wo = { RESTIC_PASSWORD = %q }\nsecrets_wo_version = 1", h.folder, resticPassword),
	}
	config := h.provider() + h.blocks
	for _, kind := range resourceTypes {
		config += fmt.Sprintf("resource \"homelabops_%s\" %q {\n  for_each = toset([%q])\n  name = %q\n  %s\n  %s\n}\n",
			kind, h.label, h.key, h.name(kind), arguments[kind], h.lines[kind])
	}
	return config
}

// each returns an option of the CLI for each resource.
func (h *household) each(option string) (all []string) {
	for _, kind := range resourceTypes {
		all = append(all, option+"="+h.address(kind))
	}
	return all
}

// apply expects an exit code, and that all five run on their data afterwards.
func (h *household) apply(code int, options ...string) string {
	h.t.Helper()
	h.run.write(h.config())
	out, err := h.run.w.Apply(h.t.Context(), options...)

	var states []string
	for _, kind := range resourceTypes {
		states = append(states, kind+" "+h.stateOf(kind))
	}
	summary := fmt.Sprintf("exit code %d; %s", out.Code, strings.Join(states, ", "))
	h.t.Log(summary)
	if err != nil || out.Code != code || strings.Count(summary, " runs") != len(resourceTypes) {
		h.t.Fatalf("want the exit code %d, and all running on their data (%v)\n%s", code, err, out.Text)
	}
	return out.Text
}

func (h *household) running(kind string) (names []string) {
	for line := range strings.FieldsSeq(h.incus("list", "--format", "csv", "--columns", "ns")) {
		name, status, _ := strings.Cut(line, ",")
		if strings.HasPrefix(name, kind[:3]) && (status == "RUNNING" || status == "READY") {
			names = append(names, name)
		}
	}
	return names
}

func (h *household) stateOf(kind string) string {
	names := h.running(kind)
	if len(names) != 1 {
		return fmt.Sprintf("has %d instances", len(names))
	}
	if slices.Contains(workloadTypes, kind) && h.shows(names[0], "cat /data/rows 2>&1 || true") != "rows" {
		return "lacks its data"
	}
	return "runs"
}

func (h *household) types(arguments ...string) {
	h.t.Helper()
	out, err := h.run.w.Run(h.t.Context(), arguments...)
	h.run.expect(0, out, err)
}

// adviceIn returns each match of a pattern in the output of the CLI, or its last group. A space in the pattern also matches the end of a line.
func adviceIn(t *testing.T, output, pattern string) (all []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(strings.Join(strings.Fields(output), " "), -1) {
		all = append(all, match[len(match)-1])
	}
	if len(all) == 0 {
		t.Fatalf("there is no advice like %s in:\n%s", pattern, output)
	}
	return all
}

// move changes all addresses, and then adds the blocks that the refusal has.
func (h *household) move(label, key string) {
	before := *h
	h.label = label
	h.key = key
	blocks := regexp.MustCompile(`moved \{[^}]*\}\n`).FindAllString(h.apply(1), -1)
	if len(blocks) != len(resourceTypes) {
		h.t.Fatalf("the plan advises %q", blocks)
	}

	for n, kind := range resourceTypes {
		h.blocks += strings.NewReplacer("OLD_ADDRESS", before.address(kind), "NEW_ADDRESS", h.address(kind)).Replace(blocks[n])
	}
	says(h.t, h.apply(0), "0 added, 0 changed, 0 destroyed")
}

// importAll follows the errors of an apply that has no state.
func (h *household) importAll() {
	refused := h.apply(1)
	for _, kind := range workloadTypes {
		h.types("import", h.address(kind), adviceIn(h.t, refused, `terraform import homelabops_`+kind+`.<name> ([\w/-]+)`)[0])
	}
	h.apply(0)
}

var habits = []struct {
	name string
	play func(h *household)
}{
	{"-replace", func(h *household) { says(h.t, h.apply(0, h.each("-replace")...), "5 added, 0 changed, 5 destroyed") }},
	{"taint and -target without a registry", func(h *household) {
		for _, kind := range resourceTypes {
			h.types("taint", h.address(kind))
		}
		h.run.file("closed_override.tf", `provider "homelabops" { image_remotes = { docker = { server = "https://127.0.0.1:1", protocol = "oci" } } }`)
		defer h.run.file("closed_override.tf", "")
		says(h.t, h.apply(0, h.each("-target")[:len(workloadTypes)]...), "3 added, 0 changed, 3 destroyed")
		h.run.file("closed_override.tf", "")
		says(h.t, h.apply(0, h.each("-target")...), "2 added, 0 changed, 2 destroyed")
	}},
	{"taint with a new image", func(h *household) {
		h.types("taint", h.address("stack"))
		h.run.file("compose.yaml", fmt.Sprintf(householdFile, "2"))
		h.types(adviceIn(h.t, h.apply(1), "`terraform (untaint)`")[0], h.address("stack"))
		says(h.t, h.apply(0), "0 added, 1 changed, 0 destroyed")
	}},
	{"a new key, and an import", func(h *household) {
		before := *h
		h.key = "imported"
		h.run.write(h.config())
		for _, kind := range resourceTypes[1:] {
			h.types("state", "mv", before.address(kind), h.address(kind))
		}
		h.types("import", h.address("stack"), h.name("stack"))

		command := adviceIn(h.t, h.apply(1), "`terraform (state rm) OLD_ADDRESS`")[0]
		h.types(append(strings.Fields(command), before.address("stack"))...)
		h.apply(0)
	}},
	{"a new label, and moved", func(h *household) { h.move("second", h.key) }},
	{"a new key, and moved", func(h *household) { h.move(h.label, "b") }},
	{"create_before_destroy", func(h *household) {
		for _, kind := range resourceTypes {
			h.lines[kind] = "lifecycle { create_before_destroy = true }"
		}
		says(h.t, h.apply(1, h.each("-replace")...), "Name in use", "remove create_before_destroy")
	}},
	{"removed", func(h *household) {
		config := h.provider()
		for _, kind := range resourceTypes {
			config += fmt.Sprintf("removed {\n  from = homelabops_%s.%s\n  lifecycle { destroy = false }\n}\n", kind, h.label)
		}
		h.run.apply(config)
		h.importAll()
	}},
	{"a lost state", func(h *household) {
		mustShell(h.t, "rm "+h.run.w.Dir+"/terraform.tfstate*")
		h.importAll()
	}},
	{"a new name", func(h *household) {
		h.suffix = "-new"
		refused := h.apply(1)
		for _, kind := range workloadTypes {
			h.lines[kind] = adviceIn(h.t, refused, `renamed_from = "`+kind[:3]+`"`)[0]
		}
		says(h.t, h.apply(0), "Data is renamed", "5 added, 0 changed, 5 destroyed")
		h.run.settled()
	}},
}

// TestOfficialHabits plays what users of Terraform do to resources. Each habit begins where the one before has ended.
func TestOfficialHabits(t *testing.T) {
	t.Parallel()
	h := &household{stage: privateStage(t), label: "first", key: "a", folder: serverFolder(t)}
	h.run = h.cli()
	h.run.file("compose.yaml", fmt.Sprintf(householdFile, "1"))
	h.run.apply(h.config())
	for _, kind := range workloadTypes {
		h.inside(h.running(kind)[0], "echo rows >/data/rows")
	}

	for _, habit := range habits {
		h.lines = map[string]string{}
		h.blocks = ""
		passed := t.Run(habit.name, func(inner *testing.T) {
			h.t, h.run.t = inner, inner
			defer func() { h.t, h.run.t = t, t }()
			habit.play(h)
		})
		if !passed {
			h.run.apply("") // for the next habit
		}
	}

	out, err := h.run.w.Destroy(t.Context())
	h.incus(strings.Fields(adviceIn(t, h.run.expect(0, out, err), "`incus (image delete [^`]*)`")[0])...)
}

// TestOfficialRollbackOutlivesTheCLI ends the CLI while the port is closed, and the new version has changed the data.
func TestOfficialRollbackOutlivesTheCLI(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	file := strings.Replace(householdFile, "39811", "39812", 1)
	run.file("cut/compose.yaml", fmt.Sprintf(file, "1"))
	run.apply(s.provider() + stack("cut"))
	s.inside("cut-web", "echo rows >/data/rows")

	run.file("cut/compose.yaml", fmt.Sprintf(file, "3"))
	run.write(s.provider() + strings.Replace(stack("cut"), `min_healthy_time = "1s"`, `min_healthy_time = "2m"`, 1))
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGHUP} {
		cmd := run.w.Command(t.Context())
		cmd.Path = "/usr/bin/env" // under nohup, the CLI would ignore the hangup
		cmd.Args = []string{"env", "--default-signal", "sh", "-c", `"$0" apply -auto-approve -lock=false 2>&1 | tee log`, run.w.CLI}
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		await(t, "the migration", func() bool {
			rows, _ := s.Incus(t.Context(), "exec", "--project", s.project, "cut-web", "--", "cat", "/data/rows")
			return strings.Contains(rows, "migrated")
		})

		_ = syscall.Kill(-cmd.Process.Pid, signal) // if that fails, the checks do too
		_ = cmd.Wait()
		await(t, "the end of the provider", func() bool { return !hasLivingProcess(cmd.Process.Pid) })
		answers(t, nil, "http://localhost:39812/release", "1")
		s.prints("cut-web", "cat /data/rows", "rows")
	}
	run.destroy()
}

// hasLivingProcess reports whether a process group has more than zombies.
func hasLivingProcess(group int) bool {
	living := regexp.MustCompile(fmt.Sprintf(`\) [^Z] \d+ %d `, group))
	all, _ := filepath.Glob("/proc/[0-9]*/stat")
	return slices.ContainsFunc(all, func(name string) bool {
		stat, _ := os.ReadFile(name) // it may have ended
		return living.Match(stat)
	})
}
