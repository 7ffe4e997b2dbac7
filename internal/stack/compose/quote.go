package compose

import (
	"regexp"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
)

// Quote returns text as an HCL string literal. A "$" or "%" directly before an escaped template ("$${" or "%%{") is written as a Unicode escape,
// because HCL 2.24 would otherwise read it as part of the template's escape.
func Quote(text string) string {
	quoted := string(hclwrite.TokensForValue(cty.StringVal(text)).Bytes())
	// In each match, the replacer drops the last "$" or "%", which hclwrite has added as an escape, and writes the others as Unicode escapes.
	return beforeEscape.ReplaceAllStringFunc(quoted, strings.NewReplacer("${", "{", "%{", "{", "$", `\u0024`, "%", `\u0025`).Replace)
}

var beforeEscape = regexp.MustCompile(`[$%]{3,}\{`)
