package main

import (
	"go/ast"
	"go/token"
	"slices"
)

// The messages of the three rules.
const (
	fieldInHeader  = "a field is assigned in the header of an if or a switch: assign it in a statement of its own"
	manyAssigned   = "three or more assignments in one statement: write one for each"
	mixedCondition = "&& within || without parentheses: give that part a name, or add them"
)

// finding is a piece of code that violates a rule.
type finding struct {
	node   ast.Node
	advice string
}

// findPacked returns the statements and conditions in file that do several things at once.
func findPacked(file *ast.File) (all []finding) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch n := node.(type) {
		case *ast.IfStmt:
			if assignsField(n.Init) {
				all = append(all, finding{n, fieldInHeader})
			}
		case *ast.SwitchStmt:
			if assignsField(n.Init) {
				all = append(all, finding{n, fieldInHeader})
			}
		case *ast.AssignStmt:
			if len(n.Rhs) >= 3 {
				all = append(all, finding{n, manyAssigned})
			}
		case *ast.BinaryExpr:
			for _, side := range []ast.Expr{n.X, n.Y} {
				if n.Op == token.LOR && isAnd(side) {
					all = append(all, finding{side, mixedCondition})
				}
			}
		}
		return true
	})
	return all
}

// assignsField reports whether a statement assigns to anything other than a plain variable, such as a field or a map element.
func assignsField(statement ast.Stmt) bool {
	assignment, is := statement.(*ast.AssignStmt)
	return is && slices.ContainsFunc(assignment.Lhs, func(target ast.Expr) bool {
		_, isVariable := target.(*ast.Ident)
		return !isVariable
	})
}

func isAnd(e ast.Expr) bool {
	binary, is := e.(*ast.BinaryExpr)
	return is && binary.Op == token.LAND
}
