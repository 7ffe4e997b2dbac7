package terraform

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"
	"github.com/zclconf/go-cty/cty/function"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider/spelling"
)

// This file reads the provider block from the configuration files, so that the CLI can find the server without running Terraform. It evaluates only a
// small subset of Terraform's language.

var topLevelSchema = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{
	{Type: "provider", LabelNames: []string{"name"}}, {Type: "variable", LabelNames: []string{"name"}}, {Type: "locals"},
}}

// ProviderArguments returns the arguments of the `provider "homelabops"` block that has no alias. A value is unknown if it depends on anything other
// than variables, locals, path.module, path.root and the file function.
func ProviderArguments(folder string) (map[string]cty.Value, error) {
	if names := spelling.InvalidIn(folder); len(names) > 0 {
		return nil, fmt.Errorf("could not read %s, which may name the server. It is invalid, too large or too deeply nested. "+
			"Run `terraform validate`, or leave this folder", names[0])
	}

	blocks := spelling.BlocksIn(folder, topLevelSchema)
	scope := scopeOf(folder, blocks)

	all := map[string]cty.Value{}
	for _, b := range blocks.OfType("provider") {
		arguments := evaluate(b.Body, scope)
		if _, hasAlias := arguments["alias"]; b.Labels[0] == "homelabops" && !hasAlias {
			maps.Copy(all, arguments)
		}
	}
	delete(all, "version") // a meta-argument of Terraform, not an argument of the provider
	return all, nil
}

// evaluate returns the values of the attributes in body. A value that can't be evaluated in scope is unknown.
func evaluate(body hcl.Body, scope *hcl.EvalContext) map[string]cty.Value {
	all := map[string]cty.Value{}
	attributes, _ := body.JustAttributes() // nested blocks cause an error, but the attributes are still returned
	for name, attribute := range attributes {
		value, problems := attribute.Expr.Value(scope)
		if problems.HasErrors() && value.IsWhollyKnown() { // a value that is only partly known is kept
			value = cty.DynamicVal
		}
		all[name] = value
	}
	return all
}

// scopeOf returns the variables, locals and functions that expressions in the provider block can use.
func scopeOf(folder string, blocks hcl.Blocks) *hcl.EvalContext {
	here := cty.StringVal(folder)
	scope := &hcl.EvalContext{
		Variables: map[string]cty.Value{
			"var":  cty.ObjectVal(variablesOf(folder, blocks)),
			"path": cty.ObjectVal(map[string]cty.Value{"module": here, "root": here}),
		},
		Functions: map[string]function.Function{"file": readFile},
	}

	locals := map[string]cty.Value{}
	for _, b := range blocks.OfType("locals") {
		maps.Copy(locals, evaluate(b.Body, scope))
	}
	scope.Variables["local"] = cty.ObjectVal(locals)
	return scope
}

// variablesOf returns the values of the input variables. As in Terraform, later sources take precedence: defaults, TF_VAR_*, terraform.tfvars, and
// then *.auto.tfvars. These values must be constants, so they are evaluated without a scope.
func variablesOf(folder string, blocks hcl.Blocks) map[string]cty.Value {
	all := map[string]cty.Value{}
	for _, b := range blocks.OfType("variable") {
		name := b.Labels[0]
		if value, has := evaluate(b.Body, nil)["default"]; has {
			all[name] = value
		}
		if text, has := os.LookupEnv("TF_VAR_" + name); has {
			all[name] = cty.StringVal(text)
		}
	}

	autoFiles, _ := fs.Glob(os.DirFS(folder), "*.auto.tfvars*") // the pattern is valid
	for _, name := range append([]string{"terraform.tfvars", "terraform.tfvars.json"}, autoFiles...) {
		isVariableFile := filepath.Ext(name) == ".tfvars" || filepath.Ext(name) == ".json"
		if _, err := os.Stat(filepath.Join(folder, name)); !isVariableFile || errors.Is(err, fs.ErrNotExist) {
			continue
		}

		file := spelling.Parse(filepath.Join(folder, name))
		if file == nil { // the unreadable file could override any variable, so none is known
			return nil
		}
		maps.Copy(all, evaluate(file.Body, nil))
	}
	return all
}

// readFile implements Terraform's file function.
var readFile = function.New(&function.Spec{
	Params: []function.Parameter{{Type: cty.String}},
	Type:   function.StaticReturnType(cty.String),
	Impl: func(arguments []cty.Value, _ cty.Type) (cty.Value, error) {
		text, err := os.ReadFile(arguments[0].AsString())
		return cty.StringVal(string(text)), err
	},
})
