package argument

import (
	"context"
	"fmt"
	"math"
	"regexp"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
)

// size validates Incus sizes, such as "10GiB".
type size struct{}

// IsSize accepts the sizes of Incus.
var IsSize = []validator.String{size{}}

// sizePattern is stricter than package humanize: Incus accepts only integers, and only one spelling of each unit.
var sizePattern = regexp.MustCompile(`^[0-9]+(B|[kMGTPE]B|[KMGTPE]iB)?$`)

func isSize(text string) bool {
	n, err := humanize.ParseBytes(text)
	return err == nil && n > 0 && n <= math.MaxInt64 && sizePattern.MatchString(text)
}

// Description implements validator.String.
func (size) Description(context.Context) string { return `size such as "512MiB" or "10GiB"` }

// MarkdownDescription implements validator.String.
func (s size) MarkdownDescription(ctx context.Context) string { return s.Description(ctx) }

// ValidateString implements validator.String.
func (s size) ValidateString(ctx context.Context, req validator.StringRequest, resp *validator.StringResponse) {
	if req.ConfigValue.IsNull() || req.ConfigValue.IsUnknown() {
		return
	}
	if !isSize(req.ConfigValue.ValueString()) {
		resp.Diagnostics.AddAttributeError(req.Path, "Invalid size", fmt.Sprintf("%s: %q is not a valid size. Use a %s.", req.Path, req.ConfigValue.ValueString(), s.Description(ctx)))
	}
}
