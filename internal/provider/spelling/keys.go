package spelling

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// This file compares the object literals in a resource block with the resource's schema. It doesn't evaluate expressions, but looks for literals inside
// conditionals, `for` expressions, local values, the variables of modules, and functions such as merge.

// Key is a key in a nested argument that the schema doesn't have, and that Terraform therefore drops.
type Key struct {
	Argument string // the top-level argument that contains the key
	In       string // the path of the object that contains the key, such as overrides["web"].health
	Name     string
	Valid    []string // the keys that the schema allows in that object
	Where    string   // "FILE:LINE"
}

// UnknownKeys returns the unknown keys in the block of a resource. kind is the resource type, and attributes is its schema.
//
// Terraform doesn't tell a provider the address of a resource, so the block is identified by its "name" argument. If no block has that name as a constant,
// all blocks with a computed name are searched. If several blocks match, UnknownKeys returns the keys of all of them.
func (c *Configuration) UnknownKeys(kind, name string, attributes []*tfprotov6.SchemaAttribute) (all []Key) {
	blocks := c.blocksNamed(kind, name)
	if len(blocks) == 0 {
		blocks = c.blocksNamed(kind, "") // a block's name is empty if it is computed
	}

	for _, b := range blocks {
		for _, a := range attributes {
			if written := b.arguments[a.Name]; written != nil {
				s := search{argument: a.Name, names: b.names}
				all = append(all, s.inAttribute(written.Expr, a.Name, a)...)
			}
		}
	}
	return all
}

func (c *Configuration) blocksNamed(kind, name string) []block {
	return slices.DeleteFunc(slices.Clone(c.blocks), func(b block) bool { return b.kind != kind || b.name != name })
}

// search holds the state of the search for unknown keys in one top-level argument.
type search struct {
	argument string
	names    names
	followed []hcl.Range // the definitions that have been followed to get here, to stop at a cycle
}

// keyFinder returns the unknown keys in an expression.
type keyFinder func(search, hcl.Expression) []Key

// inAttribute returns the unknown keys in e, which is the value of the attribute a at the given path.
func (s search) inAttribute(e hcl.Expression, path string, a *tfprotov6.SchemaAttribute) []Key {
	if a.NestedType == nil {
		return nil
	}

	return s.eachResult(e, func(s search, e hcl.Expression) (all []Key) {
		if a.NestedType.Nesting == tfprotov6.SchemaObjectNestingModeSingle {
			return s.inObject(e, path, a.NestedType)
		}
		for _, one := range elementsOf(e) {
			all = append(all, s.eachResult(one.value, func(s search, e hcl.Expression) []Key { return s.inObject(e, path+one.index, a.NestedType) })...)
		}
		return all
	})
}

// inObject returns the unknown keys in the object literal e, and in the objects nested in it.
func (s search) inObject(e hcl.Expression, path string, schema *tfprotov6.SchemaObject) (all []Key) {
	var valid []string
	for _, a := range schema.Attributes {
		valid = append(valid, a.Name)
	}

	pairs, _ := hcl.ExprMap(e) // empty unless e is an object literal
	for _, pair := range pairs {
		name, at := constantString(pair.Key), pair.Key.Range()
		switch n := slices.Index(valid, name); {
		case name == "", name == "//": // a computed key, or a comment in a JSON file
		case n >= 0:
			all = append(all, s.inAttribute(pair.Value, path+"."+name, schema.Attributes[n])...)
		default:
			where := fmt.Sprintf("%s:%d", filepath.ToSlash(at.Filename), at.Start.Line)
			all = append(all, Key{Argument: s.argument, In: path, Name: name, Valid: valid, Where: where})
		}
	}
	return all
}

// eachResult calls find for each expression whose keys may end up in the value of e, such as both branches of a conditional, and collects the results.
func (s search) eachResult(e hcl.Expression, find keyFinder) (all []Key) {
	var parts []hclsyntax.Expression
	switch e := e.(type) {
	case *hclsyntax.ParenthesesExpr:
		parts = append(parts, e.Expression)
	case *hclsyntax.ConditionalExpr:
		parts = append(parts, e.TrueResult, e.FalseResult)
	case *hclsyntax.FunctionCallExpr:
		if slices.Contains([]string{"merge", "concat", "coalesce", "try", "tomap", "tolist"}, e.Name) && !e.ExpandFinal {
			parts = e.Args
		}
	case *hclsyntax.ScopeTraversalExpr:
		return s.inDefinition(e.Traversal, find)
	default:
		return find(s, e)
	}

	for _, part := range parts {
		all = append(all, s.eachResult(part, find)...)
	}
	return all
}

// inDefinition continues eachResult in the definition of a local value or a variable, such as local.rollout. It ignores all other references.
func (s search) inDefinition(reference hcl.Traversal, find keyFinder) []Key {
	if len(reference) != 2 {
		return nil
	}
	step, _ := reference[1].(hcl.TraverseAttr)
	defined, isKnown := s.names[reference.RootName()+"."+step.Name]
	if !isKnown || slices.Contains(s.followed, defined.expression.Range()) {
		return nil
	}

	s.names = defined.names
	s.followed = append(slices.Clip(s.followed), defined.expression.Range())
	return s.eachResult(defined.expression, find)
}

// element is an element of a map or a list.
type element struct {
	index string // such as ["web"] or [0]
	value hcl.Expression
}

// elementsOf returns the elements of a map or list literal. For a `for` expression, it returns the expression that produces each element.
func elementsOf(e hcl.Expression) (all []element) {
	const computed = "[…]"
	if loop, is := e.(*hclsyntax.ForExpr); is && !loop.Group {
		return []element{{computed, loop.ValExpr}}
	}

	pairs, _ := hcl.ExprMap(e) // at most one of pairs and items is non-empty
	for _, pair := range pairs {
		index := computed
		if key := constantString(pair.Key); key != "" {
			index = fmt.Sprintf("[%q]", key)
		}
		all = append(all, element{index, pair.Value})
	}

	items, _ := hcl.ExprList(e)
	for n, item := range items {
		all = append(all, element{fmt.Sprintf("[%d]", n), item})
	}
	return all
}
