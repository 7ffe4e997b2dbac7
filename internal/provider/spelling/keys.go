package spelling

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

// Key is a key that Terraform drops.
type Key struct {
	Argument string // of the resource
	In       string // the path of its object, such as overrides["web"].health
	Name     string
	Valid    []string // the keys that its object can have
	Where    string   // "FILE:LINE"
}

// UnknownKeys returns the unknown keys of a resource. A provider doesn't learn the address of a resource, so its argument name has to tell the
// block. If several blocks may have that name, it returns the keys of all.
func (c *Configuration) UnknownKeys(kind, name string, attributes []*tfprotov6.SchemaAttribute) (all []Key) {
	blocks := c.named(kind, name)
	if len(blocks) == 0 {
		blocks = c.named(kind, "")
	}

	for _, b := range blocks {
		for _, a := range attributes {
			if written := b.arguments[a.Name]; written != nil {
				s := search{argument: a.Name, locals: b.locals}
				all = append(all, s.inAttribute(written.Expr, a.Name, a)...)
			}
		}
	}
	return all
}

func (c *Configuration) named(kind, name string) []block {
	return slices.DeleteFunc(slices.Clone(c.blocks), func(b block) bool { return b.kind != kind || b.name != name })
}

// search looks at the expression of one argument.
type search struct {
	argument string
	locals   hcl.Attributes
	followed []string // the local values on the way here
}

// visit returns the unknown keys in an expression.
type visit func(search, hcl.Expression) []Key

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

func (s search) inObject(e hcl.Expression, path string, of *tfprotov6.SchemaObject) (all []Key) {
	var valid []string
	for _, a := range of.Attributes {
		valid = append(valid, a.Name)
	}

	pairs, _ := hcl.ExprMap(e) // any other expression has none
	for _, pair := range pairs {
		name, at := constant(pair.Key), pair.Key.Range()
		switch n := slices.Index(valid, name); {
		case name == "", name == "//": // it is computed, or a comment in JSON
		case n >= 0:
			all = append(all, s.inAttribute(pair.Value, path+"."+name, of.Attributes[n])...)
		default:
			where := fmt.Sprintf("%s:%d", filepath.ToSlash(at.Filename), at.Start.Line)
			all = append(all, Key{Argument: s.argument, In: path, Name: name, Valid: valid, Where: where})
		}
	}
	return all
}

// eachResult visits the expressions whose keys may all end up in the value of e.
func (s search) eachResult(e hcl.Expression, then visit) (all []Key) {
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
		return s.inLocal(e.Traversal, then)
	default:
		return then(s, e)
	}

	for _, part := range parts {
		all = append(all, s.eachResult(part, then)...)
	}
	return all
}

// inLocal follows a reference such as local.rollout.
func (s search) inLocal(reference hcl.Traversal, then visit) []Key {
	if len(reference) != 2 || reference.RootName() != "local" {
		return nil
	}
	step, _ := reference[1].(hcl.TraverseAttr)
	if s.locals[step.Name] == nil || slices.Contains(s.followed, step.Name) {
		return nil
	}

	s.followed = append(slices.Clip(s.followed), step.Name)
	return s.eachResult(s.locals[step.Name].Expr, then)
}

// element is an element of a map or a list.
type element struct {
	index string // such as ["web"] or [0]
	value hcl.Expression
}

func elementsOf(e hcl.Expression) (all []element) {
	const computed = "[…]"
	if loop, is := e.(*hclsyntax.ForExpr); is && !loop.Group {
		return []element{{computed, loop.ValExpr}}
	}

	pairs, _ := hcl.ExprMap(e) // a list has none, and a map has no items
	for _, pair := range pairs {
		index := computed
		if key := constant(pair.Key); key != "" {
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
