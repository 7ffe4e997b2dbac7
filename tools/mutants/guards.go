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

// A mutant gives one condition a constant value.
type mutant struct {
	number   int
	at       string // file and line
	name     string // such as "obstacle: len(scarce) > 0 is false"
	from, to int    // the bytes of the condition
	value    bool
}

// guards is a source file with the mutants of its rules.
type guards struct {
	path, text, inPackage string
	mutants               []mutant

	positions *token.FileSet
	first     int               // the number of the first mutant
	function  string            // the one that is being read
	seen      map[ast.Expr]bool // the parts of the conditions so far
}

// readGuards finds the mutants of some functions, or of all if there are none.
func readGuards(path string, functions []string, first int) (*guards, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	g := &guards{path: path, text: string(text), positions: token.NewFileSet(), first: first, seen: map[ast.Expr]bool{}}
	file, err := parser.ParseFile(g.positions, path, text, 0)
	if err != nil {
		return nil, err
	}
	g.inPackage = file.Name.Name

	var found []string
	for _, declaration := range file.Decls {
		f, isFunction := declaration.(*ast.FuncDecl)
		if isFunction && (len(functions) == 0 || slices.Contains(functions, f.Name.Name)) {
			g.function = f.Name.Name
			g.readBody(f.Type, f.Body)
			found = append(found, f.Name.Name)
		}
	}

	for _, name := range functions {
		if !slices.Contains(found, name) {
			return nil, fmt.Errorf("%s has no function %s", path, name)
		}
	}
	return g, nil
}

// readBody finds the conditions of a function: of each if and case, of a result, and any other with && or ||. A flag that is set counts too.
func (g *guards) readBody(signature *ast.FuncType, body *ast.BlockStmt) {
	ast.Inspect(body, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncLit:
			g.readBody(node.Type, node.Body)
			return false
		case *ast.IfStmt:
			g.readCondition(node.Cond)
		case *ast.SwitchStmt:
			g.readCases(node)
		case *ast.ReturnStmt:
			if returnsOneBool(signature) && len(node.Results) == 1 && !isConstant(node.Results[0]) {
				g.readCondition(node.Results[0])
			}
		case *ast.BinaryExpr:
			if joinsTerms(node) {
				g.readCondition(node)
			}
		case *ast.KeyValueExpr:
			if g.textOf(node.Value) == "true" {
				g.add(node.Value, g.textOf(node.Key), false)
			}
		}
		return true
	})
}

func (g *guards) readCases(statement *ast.SwitchStmt) {
	if statement.Tag != nil {
		return
	}
	for _, clause := range statement.Body.List {
		for _, condition := range clause.(*ast.CaseClause).List {
			g.readCondition(condition)
		}
	}
}

// readCondition adds the mutants that make a condition hold never and always. If it has several terms, each is taken out in turn.
func (g *guards) readCondition(condition ast.Expr) {
	condition = ast.Unparen(condition)
	if g.seen[condition] {
		return
	}

	joined, _ := condition.(*ast.BinaryExpr)
	if !joinsTerms(joined) {
		g.add(condition, g.textOf(condition), false)
		g.add(condition, g.textOf(condition), true)
		return
	}
	g.add(condition, g.textOf(condition), joined.Op == token.LOR) // the other value takes out all terms at once
	g.readTerms(joined)
}

func (g *guards) readTerms(joined *ast.BinaryExpr) {
	g.seen[joined] = true
	for _, term := range []ast.Expr{ast.Unparen(joined.X), ast.Unparen(joined.Y)} {
		inner, _ := term.(*ast.BinaryExpr)
		if !joinsTerms(inner) || inner.Op != joined.Op {
			g.add(term, g.textOf(term), joined.Op == token.LAND)
		}
		if joinsTerms(inner) {
			g.readTerms(inner)
		}
	}
}

// checksError matches the conditions that handle a failed request. The tables with faults prove those.
var checksError = regexp.MustCompile(`^\w*[eE]rr [!=]= nil( |$)|^!?errors\.(Is|As)\(`)

func (g *guards) add(at ast.Expr, label string, value bool) {
	if checksError.MatchString(label) {
		return
	}
	from, to := g.positions.Position(at.Pos()), g.positions.Position(at.End())
	if words := strings.Fields(label); len(words) > 9 {
		label = strings.Join(slices.Concat(words[:5], []string{"…"}, words[len(words)-3:]), " ")
	}
	g.mutants = append(g.mutants, mutant{
		number: g.first + len(g.mutants), at: fmt.Sprintf("%s:%d", g.path, from.Line),
		name: fmt.Sprintf("%s: %s is %t", g.function, strings.Join(strings.Fields(label), " "), value),
		from: from.Offset, to: to.Offset, value: value,
	})
}

func (g *guards) textOf(node ast.Node) string {
	return g.text[g.positions.Position(node.Pos()).Offset:g.positions.Position(node.End()).Offset]
}

func joinsTerms(e *ast.BinaryExpr) bool { return e != nil && (e.Op == token.LAND || e.Op == token.LOR) }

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

// mutated returns the text of the file, in which each condition first asks whether it is taken out.
func (g *guards) mutated() string {
	outerFirst := slices.SortedStableFunc(slices.Values(g.mutants), func(a, b mutant) int { return cmp.Compare(b.to, a.to) })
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
	for at := range len(g.text) {
		text.WriteString(closing[at] + opening[at])
		text.WriteByte(g.text[at])
	}
	return text.String()
}

// selector returns the file that the package needs for the result of mutated.
func (g *guards) selector() string {
	return "package " + g.inPackage + `

import (
	"os"
	"strconv"
)

var chosenMutant, _ = strconv.Atoi(os.Getenv("MUTANT"))

func takenOut(mutant int) bool { return mutant == chosenMutant }
`
}
