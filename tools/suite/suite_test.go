package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestEveryRealTestIsInASuite(t *testing.T) {
	t.Chdir("../..")
	code := readSource()
	var jobs []*job
	for _, some := range suites(code) {
		jobs = append(jobs, some...)
	}
	for _, p := range code.packages {
		for _, test := range p.realTests {
			isPublic := strings.HasPrefix(test, "TestPublic") // make test-public runs these without a queue
			if !isPublic && !slices.ContainsFunc(jobs, named("^"+test+"$")) {
				t.Errorf("no suite runs %s of %s: see the names in CONTRIBUTING.md", test, p.Dir)
			}
		}
	}
	for _, name := range regexp.MustCompile(`\w{6,}`).FindAllString(strings.ReplaceAll(quickOn7+dependOnCLI, "Test", ""), -1) {
		if !slices.ContainsFunc(jobs, named(name)) {
			t.Errorf("suites.go lists the test %s, which doesn't exist", name)
		}
	}
}

func TestSuiteContinuesAndFailsWithAFlakyJob(t *testing.T) {
	program := filepath.Join(t.TempDir(), "suite")
	root := t.TempDir()
	broken := filepath.Join(t.TempDir(), "broken")
	output("go", "build", "-buildvcs=false", "-o", program, ".")
	t.Chdir(root)
	write := func(name, text string) {
		check(os.MkdirAll(filepath.Dir(name), 0o755))
		check(os.WriteFile(name, []byte(text), 0o600))
	}
	const header = "package p\n\nimport (\n\"os\"\n\"testing\"\n)\n\n"
	write("go.mod", "module example\n")
	write(".gitignore", "/bin/\n")
	write("Makefile", "vet docs-check:\n\t@true\n")
	write("a/a_test.go", header+"func TestA(*testing.T) { os.ReadFile(\"../input\") }\n")
	write("b/b_test.go", header+"func TestB(t *testing.T) {\nif _, err := os.Stat(`"+broken+"`); err == nil { t.Error(\"seed\", os.Getenv(\"SEED\")) }\n}\n")
	output("git", "init", "-q")
	expect := func(command, seed string, passes bool, want ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), program, command)
		cmd.Env = append(os.Environ(), "RUN=", "TURNS=", "TORTURE=", "SEED="+seed)
		out, err := cmd.CombinedOutput()
		if (err == nil) != passes || slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(string(out), part) }) {
			t.Fatalf("want success: %t, and %q. Got %v:\n%s", passes, want, err, out)
		}
	}

	write(broken, "")
	expect("test", "7", false, "4 of 4 jobs are due", "FAILED memory b", "3 passed, 1 failed")
	expect("test", "", false, "1 of 4 jobs are due", "seed 7")
	write("b/wrong_fix.go", "package p\n")
	expect("test", "", false, "3 of 4 jobs are due", "seed 7")
	expect("status", "", true, "1 of 4 jobs have not passed")
	check(os.Remove(broken))
	expect("test", "", false, "1 of 4 jobs are due", "FLAKY  memory b", "3 passed, 1 failed")
	expect("test-all", "", false, "1 of 4 jobs are due", "FLAKY  memory b", "3 passed, 1 failed")

	write("b/b.go", "package p\n")
	expect("status", "", true, "3 of 4 jobs have not passed")
	expect("test", "", true, "s  memory b\n", "4 passed, 0 failed")
	expect("test-all", "", true, "0 of 4 jobs are due")
	write("input", "changed")
	expect("test", "", true, "3 of 4 jobs are due", "s  memory a")

	write("a/a_test.go", header+"func TestA(t *testing.T) { t.Log(\"SEED=\" + os.Getenv(\"SEED\") + \" repeats this sample\") }\n")
	expect("test", "7", true, "4 passed")
	expect("status", "", true, "1 have passed with a sample")
	expect("test", "", true, "1 of 4 jobs are due", "s  memory a")
	expect("test", "", true, "0 of 4 jobs are due")
}

func TestResultsOutlastAReleaseCheckButNotAnotherIncus7(t *testing.T) {
	for name, want := range map[string]bool{"built/link-" + runtime.GOARCH + ".gz": false, "built/link-s390x.gz": true, "schema.json": false} {
		if isForOtherMachines(name) != want {
			t.Errorf("%s is left out: %t", name, !want)
		}
	}

	t.Chdir(t.TempDir())
	t.Setenv("HOMELABOPS_IMAGE_CACHE", ".")
	check(os.MkdirAll(ledger, 0o755))
	check(os.Mkdir("incus-trixie", 0o755))
	check(os.WriteFile("incus-trixie/image.json", []byte("7.0.2"), 0o600))
	j := &job{server: incus7, name: "TestOfficialStack"}
	j.record(result{Passed: true})
	if !j.passed() {
		t.Fatal("the job has not passed")
	}

	check(os.WriteFile("incus-trixie/image.json", []byte("7.0.3"), 0o600))
	if j.passed() {
		t.Error("its result counts for another version of Incus")
	}
}
