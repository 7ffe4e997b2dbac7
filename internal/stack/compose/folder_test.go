package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFileThatComposeWouldAlsoReadIsNamed(t *testing.T) {
	all := web()
	all["compose.override.yml"] = "services: {web: {ports: ['80:80']}}"
	in := input(t, all)
	equal(t, "note", strings.Contains(notes(load(t, in)), `add "app/compose.override.yml" to the end`), true)
	in.Files = append(in.Files, "app/compose.override.yml")
	equal(t, "note when it is read", strings.Contains(notes(load(t, in)), "override"), false)
}

func TestHomeFolderInAnIncludedFileIsAVolume(t *testing.T) {
	p := load(t, input(t, files{"compose.yaml": "include: [more.yaml]", "more.yaml": web("volumes: ['~/Pictures:/pictures']")["compose.yaml"]}))
	equal(t, "folders", p.Folders, map[string]string{"dir-home-pictures": "~/Pictures"})
	p = load(t, input(t, files{"compose.yaml": "include: [more.yaml]", "more.yaml": web("volumes: ['~/a:/a', '~/a/b:/b']")["compose.yaml"]}))
	equal(t, "paths of the server for nested folders", len(p.Services[0].App.HostPaths), 2)
}

func TestMountsAboveTheComposeFileAreComparedByTheirRealPaths(t *testing.T) {
	const nested = "is inside"
	equal(t, "note for siblings", strings.Contains(notes(load(t, input(t, web("volumes: [./:/app, ../data:/data]")))), nested), false)
	equal(t, "note for a parent", strings.Contains(notes(load(t, input(t, web("volumes: ['..:/all', ./data:/data]")))), nested), true)
}

func TestUnsetVariableInAMountIsNamedWithItsLine(t *testing.T) {
	_, err := Load(t.Context(), input(t, web("volumes: ['${DATA}:/data']")))
	equal(t, "error", fmt.Sprint(err), "app/compose.yaml:4: the variable DATA is not set. Set it in `variables` or in .env")
}

func TestDollarThatCutsAValueIsNamedWithoutTheValue(t *testing.T) {
	all := web("env_file: .env")
	all[".env"] = "A=1\nPASSWORD=pa$sword#1\nQUOTED='pa$sword'\nKNOWN=$A\nDEFAULT=${B:-b}\n"
	text := notes(load(t, input(t, all)))
	equal(t, text, []int{strings.Count(text, ".env:2: in PASSWORD"), strings.Count(text, ".env:"), strings.Count(text, "sword")}, []int{1, 1, 0})
}

func TestLargeFolderPointsToTheImport(t *testing.T) {
	all := web("volumes: [./data:/data]")
	all["data/large"] = strings.Repeat("x", MaxTotalSize+1)
	in := input(t, all)
	_, err := Load(t.Context(), in)
	equal(t, fmt.Sprint(err), strings.Contains(fmt.Sprint(err), `volumes = { "./data" = { import_from =`), true)
	in.ImportedKeys = []string{KeyOf("./data/")}
	equal(t, "files", len(load(t, in).Services[0].App.Volumes[0].Common.Files), 0)
}

func TestOnlyModesThatMatterChangeThePlan(t *testing.T) {
	all := web("volumes: [./data:/data]")
	all["data/file"] = "text"
	in := input(t, all)
	first := load(t, in).Digest
	for mode, changes := range map[os.FileMode]bool{0o664: false, 0o444: false, 0o600: true, 0o640: true} {
		equal(t, "chmod", os.Chmod(filepath.Join(in.Root, "app/data/file"), mode), nil)
		equal(t, mode.String(), load(t, in).Digest != first, changes)
	}
}

func TestScriptFromWindowsIsExecutable(t *testing.T) {
	script := []byte("#!/bin/sh\n")
	got := []bool{looksExecutable("windows", script), looksExecutable("windows", []byte("a: b")), looksExecutable("linux", script)}
	equal(t, "scripts", got, []bool{true, false, false})
}

// Compose 2.26 can't run this project, so it is tested here instead of in the comparison with Docker.
func TestSecretTakesItsVariableFromTheEnvFileOfAnInclude(t *testing.T) {
	p := load(t, input(t, files{
		"compose.yaml": "include: [{path: more/compose.yaml, env_file: more/vars}]", "more/vars": "KEY=included",
		"more/compose.yaml": "{services: {web: {image: nginx, secrets: [key]}}, secrets: {key: {environment: KEY}}}",
	}))
	equal(t, "secret", p.Services[0].App.Files[0].Content, "included")
}

func TestTheLogOfTheNightlyJobIsNoEdit(t *testing.T) {
	const ours = "--- 2027-01-03 04:00:00: terraform plan\n"
	for _, c := range []struct {
		what, mount, name, text string
		exists, changes         bool
	}{
		{what: "a new folder", mount: "./logs", name: "2027-01-03.log", text: ours},
		{what: "a new folder in a mounted one", mount: ".", name: "2027-01-03.log", text: ours},
		{what: "the user's folder", mount: "./logs", name: "2027-01-03.log", text: ours, exists: true},
		{what: "the log of an application", mount: "./logs", name: "2027-01-03.log", text: "started\n", exists: true, changes: true},
		{what: "another name", mount: "./logs", name: "copy.log", text: ours, changes: true},
	} {
		all := web("volumes: ['" + c.mount + ":/data']")
		if c.exists {
			all["logs/keep"] = "text"
		}
		in := input(t, all)
		before := load(t, in).Digest

		logs := filepath.Join(in.Root, "app/logs")
		equal(t, "mkdir", os.MkdirAll(logs, 0o700), nil)
		equal(t, "write", os.WriteFile(filepath.Join(logs, c.name), []byte(c.text), 0o600), nil)
		equal(t, c.what, load(t, in).Digest != before, c.changes)
	}
}
