// Package spelling finds misspelt keys in the files of a configuration. Terraform drops the unknown keys of a nested argument before a provider
// gets it. A dynamic argument would keep them, but has another type in state and in references.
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

// Configuration has the resources that the files of a configuration declare, also in its modules.
type Configuration struct{ blocks []block }

// block is a resource as a file writes it.
type block struct {
	kind      string
	name      string // the argument; empty if it is no constant
	arguments hcl.Attributes
	locals    hcl.Attributes // of its module
}

var topLevel = &hcl.BodySchema{Blocks: []hcl.BlockHeaderSchema{
	{Type: "resource", LabelNames: []string{"type", "name"}}, {Type: "module", LabelNames: []string{"name"}}, {Type: "locals"},
}}

// Read reads the configuration in a folder. It leaves out what it can't read or parse, because Terraform reports that.
func Read(folder string) *Configuration {
	c := &Configuration{}
	c.readModule(installedModules(folder), "", folder)
	return c
}

// installedModules returns the folder of each module that `terraform init` has found, by a key such as "home.wiki".
func installedModules(root string) map[string]string {
	var manifest struct{ Modules []struct{ Key, Dir string } }
	text, _ := os.ReadFile(filepath.Join(under(root, cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform")), "modules", "modules.json"))
	_ = json.Unmarshal(text, &manifest) // without modules, there is no such file

	folders := map[string]string{}
	for _, m := range manifest.Modules {
		folders[m.Key] = under(root, m.Dir)
	}
	return folders
}

func under(folder, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(folder, path)
}

func (c *Configuration) readModule(modules map[string]string, key, folder string) {
	locals := hcl.Attributes{}
	for _, b := range BlocksIn(folder, topLevel) {
		arguments, _ := b.Body.JustAttributes() // it complains of blocks such as lifecycle, and returns the attributes all the same
		switch b.Type {
		case "locals":
			for name, one := range arguments {
				locals[name] = one
			}
		case "module":
			if child := strings.TrimPrefix(key+"."+b.Labels[0], "."); child != key && modules[child] != "" {
				c.readModule(modules, child, modules[child])
			}
		default:
			found := block{kind: b.Labels[0], arguments: arguments, locals: locals}
			if name := arguments["name"]; name != nil {
				found.name = constant(name.Expr)
			}
			c.blocks = append(c.blocks, found)
		}
	}
}

// BlocksIn returns some of the blocks in the valid files of a module.
func BlocksIn(folder string, wanted *hcl.BodySchema) (all hcl.Blocks) {
	entries, _ := os.ReadDir(folder)
	for _, entry := range entries {
		if file := parse(filepath.Join(folder, entry.Name())); file != nil {
			content, _, _ := file.Body.PartialContent(wanted)
			all = append(all, content.Blocks...)
		}
	}
	return all
}

// InvalidIn returns the names of the files that BlocksIn can't read.
func InvalidIn(folder string) (names []string) {
	entries, _ := os.ReadDir(folder)
	for _, entry := range entries {
		if !entry.IsDir() && isOfTerraform(entry.Name()) && parse(filepath.Join(folder, entry.Name())) == nil {
			names = append(names, entry.Name())
		}
	}
	return names
}

func isOfTerraform(path string) bool {
	extension := filepath.Ext(strings.TrimSuffix(path, ".json"))
	return !strings.HasPrefix(filepath.Base(path), ".") && (extension == ".tf" || extension == ".tofu")
}

// parse returns nil for all but a valid file of Terraform or OpenTofu.
func parse(path string) *hcl.File {
	if !isOfTerraform(path) {
		return nil
	}
	return Parse(path)
}

// Parse returns nil for a file that is invalid, or beyond the limits.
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

// The library of HCL has no limits. It needs a hundred times the size of a file, and recurses for each bracket and operator.
const (
	maxSize      = 8 << 20
	maxDepth     = 1000
	maxOperators = 200_000
)

// isTooDeep also counts the characters in strings and comments.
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

// constant returns the value of a string that depends on nothing; empty for any other expression.
func constant(e hcl.Expression) string {
	value, problems := e.Value(&hcl.EvalContext{})
	if problems.HasErrors() || !value.IsKnown() || value.IsNull() || value.Type() != cty.String {
		return ""
	}
	return value.AsString()
}
