package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// The page of messages may list a title as a heading, in a table, or by its first word, such as `Invalid …`.
func TestTroubleshootingHasEachTitle(t *testing.T) {
	guide := read(t, "templates/guides/messages.md")
	titles := errorTitles(t)
	for _, title := range titles {
		first, _, _ := strings.Cut(title, " ")
		entries := []string{"### " + title + "\n", "`" + title + "`", "`" + first + " …`"}
		if !slices.ContainsFunc(entries, func(entry string) bool { return strings.Contains(guide, entry) }) {
			t.Errorf("templates/guides/messages.md has no entry for %q", title)
		}
	}
	known := []string{"Rolled back", "Not permitted", "No such App", "File below a volume", "Shared volume", "Unused upstream", "Data not restored"}
	for _, title := range known {
		if !slices.Contains(titles, title) {
			t.Errorf("errorTitles no longer finds titles like %q", title)
		}
	}
	t.Logf("%d titles", len(titles))
}

// titleArgument maps each function that reports errors or warnings to the index of its title argument.
var titleArgument = map[string]int{
	"AddError": 0, "NewErrorDiagnostic": 0, "AddAttributeError": 1, "NewAttributeErrorDiagnostic": 1, "Refuse": 1, "refuse": 1,
	"AddWarning": 0, "NewWarningDiagnostic": 0, "AddAttributeWarning": 1, "warn": 0, "Warn": 0, "notice": 0, "note": 0,
	"Warningf": 0, "noEffect": 0,
}

// errorTitles returns the constant titles of errors and warnings in the source code.
func errorTitles(t *testing.T) []string {
	var found []ast.Expr
	declared := map[string]ast.Expr{} // by package and name
	for _, file := range files(t, "internal/provider/*.go", "internal/provider/*/*.go", "internal/renderer/*.go", "internal/renderer/*/*.go",
		"internal/renderer/types/*/*.go", "internal/rollout/*.go", "internal/rollout/*/*.go", "internal/server/*/*.go", "internal/stack/compose/*.go") {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, read(t, file), 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(parsed) {
			if spec, ok := node.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
				declared[parsed.Name.Name+"."+spec.Names[0].Name] = spec.Values[0]
			}
			for _, title := range titlesIn(node) {
				if local, ok := title.(*ast.Ident); ok {
					title = &ast.SelectorExpr{X: parsed.Name, Sel: local}
				}
				found = append(found, title)
			}
		}
	}
	if sentinels, ok := declared["outcome.titled"].(*ast.CompositeLit); ok {
		found = append(found, sentinels.Elts...)
	}
	var titles []string
	for _, e := range found {
		title := text(e, declared) // some helpers take a sentence or the name of an argument in its place
		isName := title == strings.ToLower(title) && !strings.Contains(title, " ")
		isSentence := strings.Contains(title+" ", ". ") || strings.HasSuffix(title, " %s")
		if !isName && !isSentence {
			titles = append(titles, strings.ToUpper(title[:1])+title[1:])
		}
	}
	slices.Sort(titles)
	return slices.Compact(titles)
}

// titlesIn returns the expressions that a node uses as error titles.
func titlesIn(node ast.Node) (titles []ast.Expr) {
	switch n := node.(type) {
	case *ast.CallExpr:
		if at, ok := titleArgument[name(n.Fun)]; ok && at < len(n.Args) {
			return n.Args[at : at+1]
		}
	case *ast.CompositeLit:
		if name(n.Type) == "Definition" || name(n.Type) == "Capabilities" {
			return nil
		}
		for at, field := range n.Elts {
			if keyed, ok := field.(*ast.KeyValueExpr); ok && slices.Contains([]string{"Summary", "Notice", "notice", "Title"}, name(keyed.Key)) {
				titles = append(titles, keyed.Value)
			} else if (at == 1 && name(n.Type) == "Problem") || (at == 0 && name(n.Type) == "Warning") {
				titles = append(titles, field)
			}
		}
	case *ast.FuncDecl:
		if n.Name.Name != "Explain" {
			return nil
		}
		for inner := range ast.Preorder(n) {
			if result, ok := inner.(*ast.ReturnStmt); ok && len(result.Results) > 0 {
				titles = append(titles, result.Results[0])
			}
		}
	}
	return titles
}

// text returns the value of a string, of a constant, or of an error from errors.New; otherwise "".
func text(e ast.Expr, declared map[string]ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		value, _ := strconv.Unquote(e.Value)
		return value
	case *ast.SelectorExpr:
		return text(declared[name(e.X)+"."+e.Sel.Name], declared)
	case *ast.CallExpr:
		if name(e.Fun) == "New" {
			return text(e.Args[0], declared)
		}
	}
	return ""
}

// name returns an identifier without its package or receiver.
func name(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
