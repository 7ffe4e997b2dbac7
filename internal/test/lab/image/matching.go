//go:build linux

package image

import (
	"context"
	"fmt"
	"regexp"
	"slices"
)

// BuildMatching builds every image whose alias matches the regular expression pattern, unless the image is already cached.
func (b Builder) BuildMatching(ctx context.Context, pattern string) error {
	selected, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("select images: %w", err)
	}
	for _, recipe := range slices.Concat(Recipes(), Officials(), []Recipe{Docker(), OVN()}) {
		if !selected.MatchString(recipe.Alias()) {
			continue
		}
		if _, err := b.Build(ctx, recipe); err != nil {
			return err
		}
	}
	return nil
}
