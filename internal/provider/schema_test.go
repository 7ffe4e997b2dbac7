package provider_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

var updateGolden = flag.Bool("update", false, "write testdata/schema.golden")

// TestSchemaIsUnchanged detects accidental changes that could break configurations or state. It ignores descriptions.
func TestSchemaIsUnchanged(t *testing.T) {
	t.Parallel()
	const golden = "testdata/schema.golden"
	w := NewWorldUnconfigured(t)
	var lines schemaLines
	lines.addBlock("provider homelabops", w.Schema.Provider.Block)
	for name, schema := range w.Schema.ResourceSchemas {
		lines.add("resource %s version %d", name, schema.Version)
		lines.addBlock("resource "+name, schema.Block)
	}
	for name, schema := range w.Schema.DataSourceSchemas {
		lines.addBlock("data "+name, schema.Block)
	}
	for name, function := range w.Schema.Functions {
		lines.add("function %s returns %s", name, function.Return.Type)
		for n, p := range function.Parameters {
			lines.add("function %s parameter %d %s %s nullable=%t", name, n+1, p.Name, p.Type, p.AllowNullValue)
		}
	}
	identities, err := w.Server.GetResourceIdentitySchemas(t.Context(), &tfprotov6.GetResourceIdentitySchemasRequest{})
	w.Must(err)
	for name, schema := range identities.IdentitySchemas {
		lines.add("identity %s version %d", name, schema.Version)
		for _, a := range schema.IdentityAttributes {
			lines.add("identity %s.%s %s required=%t", name, a.Name, a.Type, a.RequiredForImport)
		}
	}
	slices.Sort(lines)
	got := strings.Join(lines, "\n") + "\n"
	if *updateGolden {
		w.Must(os.WriteFile(golden, []byte(got), 0o644))
	}
	want, err := os.ReadFile(golden)
	w.Must(err)
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the schema has changed:\n%s\nIf this is intended, run: go test ./internal/provider -run %s -update", diff, t.Name())
	}
}

// schemaLines describes a schema with one line per attribute.
type schemaLines []string

func (l *schemaLines) add(format string, args ...any) {
	*l = append(*l, strings.ReplaceAll(fmt.Sprintf(format, args...), "tftypes.", ""))
}

func (l *schemaLines) addBlock(path string, block *tfprotov6.SchemaBlock) {
	l.addAttributes(path, block.Attributes)
	for _, b := range block.BlockTypes {
		l.add("%s.%s Block[%s]", path, b.TypeName, b.Nesting)
		l.addBlock(path+"."+b.TypeName, b.Block)
	}
}

func (l *schemaLines) addAttributes(path string, attributes []*tfprotov6.SchemaAttribute) {
	for _, a := range attributes {
		kind := fmt.Sprint(a.Type)
		if a.NestedType != nil {
			kind = fmt.Sprintf("Nested[%s]", a.NestedType.Nesting)
			l.addAttributes(path+"."+a.Name, a.NestedType.Attributes)
		}
		if nesting, fields := fieldsOf(a); fields != nil {
			kind = fmt.Sprintf("Nested[%s]", nesting)
			l.addAttributes(path+"."+a.Name, fields)
		}
		var flags []string
		for name, set := range map[string]bool{
			"required": a.Required, "optional": a.Optional, "computed": a.Computed, "sensitive": a.Sensitive, "write-only": a.WriteOnly, "deprecated": a.Deprecated,
		} {
			if set {
				flags = append(flags, name)
			}
		}
		slices.Sort(flags)
		l.add("%s.%s %s %s", path, a.Name, kind, strings.Join(flags, " "))
	}
}

// fieldsOf returns those of a computed map or list of objects. To a configuration and a state, that is the same as a nested attribute.
func fieldsOf(a *tfprotov6.SchemaAttribute) (nesting string, fields []*tfprotov6.SchemaAttribute) {
	var element tftypes.Type
	switch outer := a.Type.(type) {
	case tftypes.Map:
		nesting, element = "MAP", outer.ElementType
	case tftypes.List:
		nesting, element = "LIST", outer.ElementType
	}

	inner, _ := element.(tftypes.Object)
	for name, kind := range inner.AttributeTypes {
		if a.Computed {
			fields = append(fields, &tfprotov6.SchemaAttribute{Name: name, Type: kind, Computed: true})
		}
	}
	return nesting, fields
}
