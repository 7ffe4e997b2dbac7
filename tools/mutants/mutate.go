package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
)

// This file finds the conditions in a Go source file, and rewrites the source so that each condition can be forced to true or false at run time.

// A mutant forces one condition to a constant value.
type mutant struct {
	number   int    // the value of the environment variable MUTANT that activates it
	at       string // file and line
	name     string // such as "obstacle: len(scarce) > 0 is false"
	from, to int    // the byte offsets of the condition in the file
	value    bool
}

// sourceFile is a Go source file together with the mutants that were found in it.
type sourceFile struct {
	path, text, packageName string
	mutants                 []mutant

	positions *token.FileSet
	first     int               // the number of the first mutant
	function  string            // the name of the function that is being scanned
	seen      map[ast.Expr]bool // the && and || expressions that already have their mutants
}

// findMutants parses a file and finds the mutants in the named functions, or in all functions if none are named. The mutants are numbered starting at
// first.
func findMutants(path string, functions []string, first int) (*sourceFile, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	s := &sourceFile{path: path, text: string(text), positions: token.NewFileSet(), first: first, seen: map[ast.Expr]bool{}}
	file, err := parser.ParseFile(s.positions, path, text, 0)
	if err != nil {
		return nil, err
	}
	s.packageName = file.Name.Name

	var found []string
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if isFunction && (len(functions) == 0 || slices.Contains(functions, f.Name.Name)) {
			s.function = f.Name.Name
			s.scanBody(f.Type, f.Body)
			found = append(found, f.Name.Name)
		}
	}

	for _, name := range functions {
		if !slices.Contains(found, name) {
			return nil, fmt.Errorf("%s has no function %s", path, name)
		}
	}
	return s, nil
}

// scanBody adds the mutants for a function body. It mutates the conditions of if statements and switch cases, returned booleans, all other
// expressions with && or ||, and fields that a composite literal sets to true.
func (s *sourceFile) scanBody(signature *ast.FuncType, body *ast.BlockStmt) {
	ast.Inspect(body, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncLit:
			s.scanBody(node.Type, node.Body)
			return false
		case *ast.IfStmt:
			s.scanCondition(node.Cond)
		case *ast.SwitchStmt:
			s.scanCases(node)
		case *ast.ReturnStmt:
			if returnsOneBool(signature) && len(node.Results) == 1 && !isConstant(node.Results[0]) {
				s.scanCondition(node.Results[0])
			}
		case *ast.BinaryExpr:
			if isAndOr(node) {
				s.scanCondition(node)
			}
		case *ast.KeyValueExpr:
			if s.textOf(node.Value) == "true" {
				s.addMutant(node.Value, s.textOf(node.Key), false)
			}
		}
		return true
	})
}

// scanCases adds the mutants for the cases of a switch without a tag, whose cases are conditions.
func (s *sourceFile) scanCases(statement *ast.SwitchStmt) {
	if statement.Tag != nil {
		return
	}
	for _, clause := range statement.Body.List {
		for _, condition := range clause.(*ast.CaseClause).List {
			s.scanCondition(condition)
		}
	}
}

// scanCondition adds the mutants for one condition. A simple condition is forced to false and to true. A condition with && or || is forced to one
// value as a whole, and each of its terms is disabled in turn.
func (s *sourceFile) scanCondition(condition ast.Expr) {
	condition = ast.Unparen(condition)
	if s.seen[condition] {
		return
	}

	joined, _ := condition.(*ast.BinaryExpr)
	if !isAndOr(joined) {
		s.addMutant(condition, s.textOf(condition), false)
		s.addMutant(condition, s.textOf(condition), true)
		return
	}

	// Force || to true and && to false. The opposite value would disable all terms at once, which the mutants of the single terms already cover.
	s.addMutant(condition, s.textOf(condition), joined.Op == token.LOR)
	s.scanTerms(joined)
}

// scanTerms adds a mutant for each term of an && or || expression. The mutant disables the term by forcing it to true in &&, or to false in ||.
func (s *sourceFile) scanTerms(joined *ast.BinaryExpr) {
	s.seen[joined] = true
	for _, term := range []ast.Expr{ast.Unparen(joined.X), ast.Unparen(joined.Y)} {
		inner, _ := term.(*ast.BinaryExpr)
		if !isAndOr(inner) || inner.Op != joined.Op {
			s.addMutant(term, s.textOf(term), joined.Op == token.LAND)
		}
		if isAndOr(inner) {
			s.scanTerms(inner)
		}
	}
}

// errorCheck matches conditions that check for an error. They are not mutated, because the tests with fault injection cover them.
var errorCheck = regexp.MustCompile(`^\w*[eE]rr [!=]= nil( |$)|^!?errors\.(Is|As)\(`)

// addMutant adds a mutant that forces the expression at to value. label, shortened if necessary, becomes part of the mutant's name.
func (s *sourceFile) addMutant(at ast.Expr, label string, value bool) {
	if errorCheck.MatchString(label) {
		return
	}

	from, to := s.positions.Position(at.Pos()), s.positions.Position(at.End())
	if words := strings.Fields(label); len(words) > 9 {
		label = strings.Join(slices.Concat(words[:5], []string{"…"}, words[len(words)-3:]), " ")
	}
	s.mutants = append(s.mutants, mutant{
		number: s.first + len(s.mutants), at: fmt.Sprintf("%s:%d", s.path, from.Line),
		name: fmt.Sprintf("%s: %s is %t", s.function, strings.Join(strings.Fields(label), " "), value),
		from: from.Offset, to: to.Offset, value: value,
	})
}

func (s *sourceFile) textOf(node ast.Node) string {
	return s.text[s.positions.Position(node.Pos()).Offset:s.positions.Position(node.End()).Offset]
}

// isAndOr reports whether e is an && or || expression. e may be nil.
func isAndOr(e *ast.BinaryExpr) bool { return e != nil && (e.Op == token.LAND || e.Op == token.LOR) }

func isConstant(e ast.Expr) bool {
	name, isName := e.(*ast.Ident)
	return isName && (name.Name == "true" || name.Name == "false")
}

func returnsOneBool(signature *ast.FuncType) bool {
	if signature.Results.NumFields() != 1 {
		return false
	}
	name, isName := signature.Results.List[0].Type.(*ast.Ident)
	return isName && name.Name == "bool"
}

// mutatedSource returns the text of the file with all mutants built in. Each condition is wrapped in a call to takenOut, which reports at run time
// whether that mutant is active.
func (s *sourceFile) mutatedSource() string {
	outerFirst := slices.SortedStableFunc(slices.Values(s.mutants), func(a, b mutant) int { return cmp.Compare(b.to, a.to) })
	opening, closing := map[int]string{}, map[int]string{}
	for _, m := range outerFirst {
		if m.value {
			opening[m.from] += fmt.Sprintf("(takenOut(%d) || (", m.number)
		} else {
			opening[m.from] += fmt.Sprintf("(!takenOut(%d) && (", m.number)
		}
		closing[m.to] += "))"
	}

	var text strings.Builder
	for at := range len(s.text) {
		text.WriteString(closing[at] + opening[at])
		text.WriteByte(s.text[at])
	}
	return text.String()
}

// selectorSource returns the source of an additional file for the package. It defines takenOut, which the result of mutatedSource calls.
func (s *sourceFile) selectorSource() string {
	return "package " + s.packageName + `

import (
	"os"
	"strconv"
)

var chosenMutant, _ = strconv.Atoi(os.Getenv("MUTANT"))

func takenOut(mutant int) bool { return mutant == chosenMutant }
`
}
