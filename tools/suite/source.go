package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// source has the packages of the module, as they were when the run began.
type source struct {
	packages   []*goPackage
	everything string // hash of all files
	lab        string // hash of what a real test needs besides its imports
	provider   string // hash of the main package
}

type goPackage struct {
	ImportPath, Dir                                string
	GoFiles, EmbedFiles, TestGoFiles, XTestGoFiles []string
	Deps, TestImports, XTestImports                []string

	hash      string            // of the package, its imports and its test files, but without the functions in tests and realTests
	functions map[string]string // text of all functions in test files, by name
	files     map[string]string // of the real tests, by name
	tests     []string
	realTests []string // with the build tag "lab"
}

var function = regexp.MustCompile(`(?m)^(?://.*\n)*func (?:\([^)]*\) )?(\w+)[(\[](?:.*\}\n|(?s:.*?)^\}\n)\n?`)

func readSource() *source {
	code, byPath := &source{}, map[string]*goPackage{}
	root := must(os.Getwd())
	for list := json.NewDecoder(bytes.NewReader(output("go", "list", "-tags", "lab", "-json", "./..."))); list.More(); {
		p := &goPackage{functions: map[string]string{}, files: map[string]string{}}
		check(list.Decode(p))
		p.Dir = must(filepath.Rel(root, p.Dir))
		code.packages, byPath[p.ImportPath] = append(code.packages, p), p
	}
	for _, p := range code.packages {
		files := map[string]bool{"go.mod": true, "go.sum": true}
		for _, path := range slices.Concat([]string{p.ImportPath}, p.TestImports, p.XTestImports) {
			for _, used := range withImports(byPath, path) {
				for _, name := range slices.Concat(used.GoFiles, slices.DeleteFunc(slices.Clone(used.EmbedFiles), isForOtherMachines)) {
					files[filepath.Join(used.Dir, name)] = true
				}
			}
		}
		p.hash = hash(runtime.Version(), hashFiles(slices.Sorted(maps.Keys(files))), p.readTests())
		if p.Dir == "." {
			code.provider = p.hash
		}
	}
	tracked := func(paths ...string) string {
		list := output("git", append([]string{"-c", "safe.directory=*", "ls-files", "--cached", "--others", "--exclude-standard"}, paths...)...)
		return hashFiles(slices.Sorted(slices.Values(strings.Fields(string(list)))))
	}
	const ask = `export CHECKPOINT_DISABLE=1; incus --version; "${TF_ACC_TERRAFORM_PATH:-terraform}" version || tofu version`
	versions, _ := exec.Command("sh", "-c", ask).Output() // they may be missing
	code.everything = tracked()
	code.lab = hash(string(versions),
		tracked("examples", "tools/with-*", "tools/incus7", "tools/host", "tools/get", "tools/cli", "tools/tofu", "internal/lab/cmd/lab"))
	return code
}

// isForOtherMachines reports whether an embedded file is a build that no test runs. `make build` and `make release-check` leave these.
func isForOtherMachines(name string) bool {
	return strings.HasPrefix(name, "built/") && !strings.Contains(name, "-"+runtime.GOARCH)
}

// withImports returns a package of the module with all that it imports of the module; nothing for other packages.
func withImports(byPath map[string]*goPackage, path string) (all []*goPackage) {
	if byPath[path] == nil {
		return nil
	}
	for _, one := range append([]string{path}, byPath[path].Deps...) {
		if byPath[one] != nil {
			all = append(all, byPath[one])
		}
	}
	return all
}

// readTests finds the tests, and returns the rest of their files. No test calls another, so a change to one doesn't concern the others.
func (p *goPackage) readTests() (rest string) {
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		file := filepath.Join(p.Dir, name)
		text := string(must(os.ReadFile(file)))
		rest += function.ReplaceAllStringFunc(text, func(body string) string {
			name := function.FindStringSubmatch(body)[1]
			p.functions[name] += body
			switch {
			case !regexp.MustCompile(`^(Test|Fuzz|Example)`).MatchString(name) || name == "TestMain":
				return body
			case strings.HasPrefix(text, "//go:build lab"):
				p.realTests = append(p.realTests, name)
				p.files[name] = file
			default:
				p.tests = append(p.tests, name)
			}
			return ""
		})
	}
	return rest
}

// calls reports whether a function, or one that it calls in the test files, contains a text.
func (p *goPackage) calls(name, text string, seen map[string]bool) bool {
	if seen[name] {
		return false
	}
	seen[name] = true
	return strings.Contains(p.functions[name], text) ||
		slices.ContainsFunc(call.FindAllStringSubmatch(p.functions[name], -1), func(m []string) bool { return p.calls(m[1], text, seen) })
}

var call = regexp.MustCompile(`(\w+)\(`)

func (p *goPackage) hasTable(test string) bool { return p.calls(test, "sample.", map[string]bool{}) }

func (p *goPackage) job(on server, name string, tests ...string) *job {
	j := &job{server: on, dir: p.Dir, name: strings.TrimSpace(strings.TrimPrefix(p.Dir, "internal/") + " " + name), tests: tests, code: p.hash}
	for _, test := range tests {
		j.code = hash(j.code, p.functions[test])
	}
	return j
}

// check returns the job that makes a target.
func (s *source) check(target string) *job {
	return &job{server: memory, name: target, code: s.everything}
}

// inMemory returns the jobs of each package. Its tables are one of their own, so that another seed runs only them again.
func (s *source) inMemory() (jobs []*job) {
	for _, p := range s.packages {
		rest := p.job(memory, "", slices.DeleteFunc(slices.Clone(p.tests), p.hasTable)...)
		if p.Dir == "tools/suite" { // it checks the tests of all packages
			rest.code = s.everything
		}
		tables := p.job(memory, "tables", p.testsWithTables()...)
		jobs = append(jobs, rest, tables)
	}
	return only(jobs, (*job).hasTests)
}

// withRaceDetector returns a job for each package that has a pattern, with the tests that match.
func (s *source) withRaceDetector(patterns map[string]string) (jobs []*job) {
	for _, p := range s.packages {
		if patterns[p.Dir] == "" {
			continue
		}

		pattern := regexp.MustCompile(patterns[p.Dir])
		j := p.job(memory, "", slices.DeleteFunc(slices.Clone(p.tests), func(test string) bool { return !pattern.MatchString(test) || p.hasTable(test) })...)
		j.variant = "race"
		jobs = append(jobs, j)
	}
	return only(jobs, (*job).hasTests)
}

func (j *job) hasTests() bool { return len(j.tests) > 0 }

func (p *goPackage) testsWithTables() []string {
	return slices.DeleteFunc(slices.Clone(p.tests), func(test string) bool { return !p.hasTable(test) })
}

// tables returns one job for each test in memory that otherwise runs a sample.
func (s *source) tables() (jobs []*job) {
	for _, p := range s.packages {
		for _, test := range p.testsWithTables() {
			j := p.job(memory, test, test)
			j.subject = test
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// onServer returns one job for each real test that matches.
func (s *source) onServer(on server, pattern string) (jobs []*job) {
	for _, p := range s.packages {
		for _, test := range p.realTests {
			if j := p.job(on, test, test); named(pattern)(j) {
				j.code = hash(j.code, s.lab)
				if slices.ContainsFunc(slices.Concat(p.TestImports, p.XTestImports), runsCLI) {
					j.code = hash(j.code, s.provider) // the CLI gets a build of it
				}
				j.subject = p.files[test] + " " + test
				j.alone = on.name == host.name || strings.Contains(p.functions[test], "Alone(t)")
				j.subtests = strings.Contains(p.functions[test], "t.Run(") || strings.Contains(p.functions[test], "sample.One(")
				jobs = append(jobs, j)
			}
		}
	}
	return jobs
}

func runsCLI(importPath string) bool { return strings.HasSuffix(importPath, "/lab/terraform") }

func hash(parts ...string) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", parts)))
}

// hashFiles hashes the contents of files, and the names in folders. A missing file counts as empty.
func hashFiles(paths []string) string {
	sum := sha256.New()
	for _, path := range paths {
		content, _ := os.ReadFile(path)
		names, _ := filepath.Glob(filepath.Join(path, "*"))
		fmt.Fprintln(sum, path, len(content), names)
		sum.Write(content)
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}
