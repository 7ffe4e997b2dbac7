package compose

import (
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"pgregory.net/rapid"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

func TestEachTextStaysText(t *testing.T) {
	sample.Check(t, 2000, 100_000, func(t *rapid.T, _ func(string)) {
		text := rapid.StringOf(rapid.SampledFrom([]rune("$$%%{{}~\"\\\n\x1baä"))).Draw(t, "text")
		parsed, diags := hclsyntax.ParseExpression([]byte(Quote(text)), "", hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(Quote(text), diags)
		}
		if value, diags := parsed.Value(nil); diags.HasErrors() || value.AsString() != text {
			t.Fatal(Quote(text), value, diags)
		}
	})
}
