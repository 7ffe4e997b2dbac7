// Command mutants takes out one guard of a rule at a time, and fails unless the table beside that rule notices:
//
//	go run ./tools/mutants [PATTERN]    only the tables whose path matches
//
// It changes no file. Each package is compiled once with all its mutants, and the variable MUTANT chooses one.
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
	"slices"
	"strings"
)

func main() {
	log.SetFlags(0)
	chosen, err := regexp.Compile(strings.Join(os.Args[1:], "|"))
	if err != nil {
		log.Fatal(err)
	}

	var total tally
	for _, t := range tables {
		if !chosen.MatchString(t.path) {
			continue
		}
		one, err := t.try(os.Stdout)
		if err != nil {
			log.Fatalf("%s: %s", t.path, err)
		}
		fmt.Printf("%4d mutants  %s\n", one.mutants, t.path)
		total.mutants += one.mutants
		total.excused += one.excused
		total.problems += one.problems
	}

	fmt.Printf("\n%d mutants, %d survive with a reason, %d problems\n", total.mutants, total.excused, total.problems)
	if total.mutants == 0 {
		log.Fatalf("no table matches %s", chosen)
	}
	if total.problems > 0 {
		log.Fatal("Add a row for each survivor, or delete its guard. If no input can tell, give the reason in tools/mutants/tables.go.")
	}
}

// A table is a file of quick tests, with the rules that it proves.
type table struct {
	path  string
	rules []string // each a file of the same package, followed by functions. Without any, all its functions count.
	// excuses has the reason why a mutant survives, by the name of the mutant.
	excuses map[string]string
}

type tally struct{ mutants, excused, problems int }

// try runs the table once for each mutant, and prints the survivors.
func (t table) try(out io.Writer) (result tally, err error) {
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
	if output, err := t.run(program, tests, 0); err != nil {
		return result, fmt.Errorf("it fails without any mutant: %w\n%s", err, output)
	}

	result.mutants = len(mutants)
	unused := maps.Clone(t.excuses)
	for _, m := range mutants {
		_, err := t.run(program, tests, m.number)
		if errors.As(err, new(*exec.ExitError)) {
			continue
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

// compile builds the tests of the table's package, with all mutants.
func (t table) compile(program string) (mutants []mutant, err error) {
	dir, err := filepath.Abs(filepath.Dir(t.path))
	if err != nil {
		return nil, err
	}

	texts := map[string]string{}
	for _, rule := range t.rules {
		words := strings.Fields(rule)
		file, err := readGuards(filepath.Join(filepath.Dir(t.path), words[0]), words[1:], len(mutants)+1)
		if err != nil {
			return nil, err
		}
		mutants = append(mutants, file.mutants...)
		texts[words[0]] = file.mutated()
		texts["taken_out.go"] = file.selector()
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

// run runs some tests with one mutant, or with none for 0. A mutant that makes them panic or hang is noticed too.
func (t table) run(program string, tests []string, mutant int) ([]byte, error) {
	command := exec.Command(program, "-test.failfast", "-test.timeout=1m", "-test.run=^("+strings.Join(tests, "|")+")$")
	command.Dir = filepath.Dir(t.path)
	command.Env = append(os.Environ(), fmt.Sprint("MUTANT=", mutant))
	return command.CombinedOutput()
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(t `)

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
