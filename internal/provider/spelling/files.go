// Package spelling finds misspelt keys in nested arguments by parsing the files of a Terraform configuration.
//
// The provider can't find such keys in its requests, because Terraform drops the unknown keys of a nested argument before it calls the provider. Declaring
// the argument with a dynamic type would keep the keys, but is no alternative: it would change the argument's type in the state and in references.
package spelling

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	hcljson "github.com/hashicorp/hcl/v2/json"
	"github.com/zclconf/go-cty/cty"
)

// This file reads the resource blocks from the files of a configuration and its modules.

// Configuration holds the resource blocks of a root module and of all modules that it calls.
type Configuration struct{ blocks []block }

// block is a resource block, with its arguments as unevaluated expressions.
type block struct {
	kind      string // the resource type, such as "homelabops_app"
	name      string // the value of the argument "name"; empty unless it is a constant
	arguments hcl.Attributes
	names     names // of the block's module
}

// names holds the definitions of a module's local values and variables, keyed by references such as "local.backup" and "var.backup".
type names map[string]definition

// definition is an expression, together with the names of the module in which it is written.
type definition struct {
	expression hcl.Expression
	names      names
}

var topLevel = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{
	{Type: "resource", LabelNames: []string{"type", "name"}}, {Type: "module", LabelNames: []string{"name"}}, {Type: "locals"},
	{Type: "variable", LabelNames: []string{"name"}},
}}

// Read reads the configuration whose root module is in folder. It skips files that it can't read or parse, because Terraform reports those.
func Read(folder string) *Configuration {
	c := &Configuration{}
	c.readModule(installedModules(folder), "", folder, block{})
	return c
}

// installedModules returns the folder of each module that `terraform init` has installed, keyed by the module's path, such as "home.wiki".
func installedModules(root string) map[string]string {
	var manifest struct{ Modules []struct{ Key, Dir string } }
	text, _ := os.ReadFile(filepath.Join(resolvePath(root, cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform")), "modules", "modules.json"))
	_ = json.Unmarshal(text, &manifest) // without modules, there is no such file

	folders := map[string]string{}
	for _, m := range manifest.Modules {
		folders[m.Key] = resolvePath(root, m.Dir)
	}
	return folders
}

// resolvePath interprets a relative path as relative to folder.
func resolvePath(folder, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(folder, path)
}

// readModule adds the resource blocks of the module in folder and of the modules that it calls. modules is the result of installedModules, and key is the
// module's key in it, or "" for the root module. call is the block that calls the module.
func (c *Configuration) readModule(modules map[string]string, key, folder string, call block) {
	own := names{}
	for _, b := range BlocksIn(folder, topLevel) {
		// JustAttributes reports an error for nested blocks such as lifecycle, but still returns the attributes.
		arguments, _ := b.Body.JustAttributes()
		switch b.Type {
		case "locals":
			for name, one := range arguments {
				own["local."+name] = definition{one.Expr, own}
			}
		case "variable":
			// A variable with a type has the keys that its module has chosen, whatever the caller writes.
			isUntyped := arguments["type"] == nil || hcl.ExprAsKeyword(arguments["type"].Expr) == "any"
			if given := call.arguments[b.Labels[0]]; given != nil && isUntyped {
				own["var."+b.Labels[0]] = definition{given.Expr, call.names}
			}
		case "module":
			if child := strings.TrimPrefix(key+"."+b.Labels[0], "."); child != key && modules[child] != "" {
				c.readModule(modules, child, modules[child], block{arguments: arguments, names: own})
			}
		default:
			found := block{kind: b.Labels[0], arguments: arguments, names: own}
			if name := arguments["name"]; name != nil {
				found.name = constantString(name.Expr)
			}
			c.blocks = append(c.blocks, found)
		}
	}
}

// BlocksIn returns the top-level blocks that match wanted, from all valid Terraform files in folder.
func BlocksIn(folder string, wanted *hcl.BodySchema) (all hcl.Blocks) {
	entries, _ := os.ReadDir(folder)
	for _, entry := range entries {
		if file := parseIfTerraform(filepath.Join(folder, entry.Name())); file != nil {
			content, _, _ := file.Body.PartialContent(wanted)
			all = append(all, content.Blocks...)
		}
	}
	return all
}

// InvalidIn returns the names of the Terraform files in folder that BlocksIn skips because it can't read or parse them.
func InvalidIn(folder string) (names []string) {
	entries, _ := os.ReadDir(folder)
	for _, entry := range entries {
		if !entry.IsDir() && isTerraformFile(entry.Name()) && parseIfTerraform(filepath.Join(folder, entry.Name())) == nil {
			names = append(names, entry.Name())
		}
	}
	return names
}

func isTerraformFile(path string) bool {
	extension := filepath.Ext(strings.TrimSuffix(path, ".json"))
	return !strings.HasPrefix(filepath.Base(path), ".") && (extension == ".tf" || extension == ".tofu")
}

// parseIfTerraform parses a configuration file of Terraform or OpenTofu. It returns nil for any other file, and if Parse fails.
func parseIfTerraform(path string) *hcl.File {
	if !isTerraformFile(path) {
		return nil
	}
	return Parse(path)
}

// Parse parses a file in HCL's native or JSON syntax. It returns nil if the file is unreadable or invalid, or exceeds the limits below.
func Parse(path string) *hcl.File {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxSize {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil || isTooDeep(text) {
		return nil
	}

	var (
		file     *hcl.File
		problems hcl.Diagnostics
	)
	if strings.HasSuffix(path, ".json") {
		file, problems = hcljson.Parse(text, path)
	} else {
		file, problems = hclsyntax.ParseConfig(text, path, hcl.InitialPos)
	}
	if problems.HasErrors() {
		return nil
	}
	return file
}

// Limits for the files that are parsed, because the HCL library has none of its own. It needs a hundred times a file's size in memory, and recurses for
// each bracket and operator.
const (
	maxSize      = 8 << 20
	maxDepth     = 1000
	maxOperators = 200_000
)

// isTooDeep reports whether text exceeds maxDepth or maxOperators. This is only an estimate, because the characters in strings and comments count too.
func isTooDeep(text []byte) bool {
	var brackets, operators int
	for _, c := range text {
		switch c {
		case '(', '[', '{':
			brackets++
		case ')', ']', '}':
			brackets = max(brackets-1, 0)
		case '!', '-', '?', '+', '*', '/', '%', '&', '|', '<', '>':
			operators++
		}
		if brackets > maxDepth || operators > maxOperators {
			return true
		}
	}
	return false
}

// constantString returns the value of an expression that is a constant string, and "" for any other expression.
func constantString(e hcl.Expression) string {
	value, problems := e.Value(&hcl.EvalContext{})
	if problems.HasErrors() || !value.IsKnown() || value.IsNull() || value.Type() != cty.String {
		return ""
	}
	return value.AsString()
}
