// Command mutants runs mutation tests on the code that protects data and network isolation. A mutant is a variant of the code in which one
// condition is forced to true or false. If the tests still pass, the mutant has survived, which means that no test covers that condition. The
// command fails if a mutant survives without a recorded reason. tables.go lists the test files and the functions that each must cover.
//
//	go run ./tools/mutants [PATTERN]    run only the test files whose path matches
//
// No source file is modified. The tests are compiled once with all their mutants, and the environment variable MUTANT activates one of them.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

func main() {
	log.SetFlags(0)
	pattern, err := regexp.Compile(strings.Join(os.Args[1:], "|"))
	if err != nil {
		log.Fatal(err)
	}

	total, err := runTables(pattern)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Printf("\n%d mutants, %d survive with a reason, %d problems\n", total.mutants, total.excused, total.problems)
	if total.mutants == 0 {
		log.Fatalf("no table matches %s", pattern)
	}
	if total.problems > 0 {
		log.Fatal("Add a row for each survivor, or delete its guard. If no input can tell, give the reason in tools/mutants/tables.go.")
	}
}

// runTables runs the tables whose path matches, one on each core, and prints the report of each when it has ended.
func runTables(pattern *regexp.Regexp) (total tally, err error) {
	var (
		running errgroup.Group
		mu      sync.Mutex // guards total and the output
	)
	running.SetLimit(runtime.GOMAXPROCS(0))
	for _, t := range tables {
		if !pattern.MatchString(t.path) {
			continue
		}
		running.Go(func() error {
			var report strings.Builder
			result, err := t.runMutants(&report)
			if err != nil {
				return fmt.Errorf("%s: %w", t.path, err)
			}

			mu.Lock()
			defer mu.Unlock()
			fmt.Printf("%s%4d mutants  %s\n", &report, result.mutants, t.path)
			total.mutants += result.mutants
			total.excused += result.excused
			total.problems += result.problems
			return nil
		})
	}
	err = running.Wait()
	return total, err
}

// A table names a file of fast, table-driven tests and the code whose conditions those tests must cover.
type table struct {
	path string // of the test file
	// rules lists the code to mutate. Each element is a file in the test's package, followed by function names, separated by spaces. A file without
	// function names stands for all its functions.
	rules []string
	// excuses lists the mutants that are allowed to survive. It maps the name of a mutant to the reason.
	excuses map[string]string
}

// tally counts results. A problem is a surviving mutant without an excuse, or an excuse that matches no surviving mutant.
type tally struct{ mutants, excused, problems int }

// runMutants runs the tests once for each mutant, and prints the surviving mutants and the unused excuses to out.
func (t table) runMutants(out io.Writer) (result tally, err error) {
	folder, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return result, err
	}
	defer os.RemoveAll(folder)

	program := filepath.Join(folder, "table.test")
	mutants, err := t.compile(program)
	if err != nil {
		return result, err
	}
	tests, err := testsIn(t.path)
	if err != nil {
		return result, err
	}
	if output, err := t.runTests(program, tests, 0); err != nil {
		return result, fmt.Errorf("it fails without any mutant: %w\n%s", err, output)
	}

	result.mutants = len(mutants)
	unused := maps.Clone(t.excuses)
	for _, m := range mutants {
		_, err := t.runTests(program, tests, m.number)
		if errors.As(err, new(*exec.ExitError)) {
			continue // the tests have detected the mutant
		}
		if err != nil {
			return result, err
		}

		delete(unused, m.name)
		if reason := t.excuses[m.name]; reason != "" {
			result.excused++
			fmt.Fprintf(out, "excused   %s: %s: %s\n", m.at, m.name, reason)
		} else {
			result.problems++
			fmt.Fprintf(out, "SURVIVED  %s: %s\n", m.at, m.name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(unused)) {
		result.problems++
		fmt.Fprintf(out, "NEEDLESS  the excuse for %s\n", name)
	}
	return result, nil
}

// compile builds the test binary of the table's package at the path program, and returns the mutants that it contains. The mutated sources are passed
// to the compiler as an overlay.
func (t table) compile(program string) (mutants []mutant, err error) {
	dir, err := filepath.Abs(filepath.Dir(t.path))
	if err != nil {
		return nil, err
	}

	texts := map[string]string{}
	for _, rule := range t.rules {
		words := strings.Fields(rule)
		file, err := findMutants(filepath.Join(filepath.Dir(t.path), words[0]), words[1:], len(mutants)+1)
		if err != nil {
			return nil, err
		}
		mutants = append(mutants, file.mutants...)
		texts[words[0]] = file.mutatedSource()
		texts["taken_out.go"] = file.selectorSource()
	}

	overlay := struct{ Replace map[string]string }{map[string]string{}}
	for name, text := range texts {
		replacement := filepath.Join(filepath.Dir(program), name)
		overlay.Replace[filepath.Join(dir, name)] = replacement
		if err := os.WriteFile(replacement, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	list, _ := json.Marshal(overlay) // can't fail for strings
	if err := os.WriteFile(program+".json", list, 0o600); err != nil {
		return nil, err
	}

	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", program+".json", "-o", program)
	build.Dir = dir
	if output, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("could not compile its mutants: %w\n%s", err, output)
	}
	return mutants, nil
}

// runTests runs the given tests with one mutant active, or with none if mutant is 0. A panic or a hang also counts as a failure.
func (t table) runTests(program string, tests []string, mutant int) ([]byte, error) {
	command := exec.Command(program, "-test.failfast", "-test.timeout=1m", "-test.run=^("+strings.Join(tests, "|")+")$")
	command.Dir = filepath.Dir(t.path)
	command.Env = append(os.Environ(), fmt.Sprint("MUTANT=", mutant))
	return command.CombinedOutput()
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(t `)

// testsIn returns the names of the test functions in a file.
func testsIn(path string) (names []string, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if strings.Contains(string(text), `/lab/sample"`) {
		return nil, errors.New("it uses package sample, so it would notice a mutant only with some seeds")
	}

	for _, match := range testFunction.FindAllStringSubmatch(string(text), -1) {
		names = append(names, match[1])
	}
	return names, nil
}
