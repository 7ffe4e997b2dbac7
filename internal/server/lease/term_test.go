package lease

import (
	"strings"
	"testing"
)

func TestLocksOfLongNamesAreValidAndDistinct(t *testing.T) {
	seen := map[string]bool{}
	for _, project := range []string{"default", "home", strings.Repeat("p", 64)} {
		for length := 1; length < 64; length++ {
			name := chain{prefix: profilePrefix(project, strings.Repeat("a", length))}.name(9999999)
			if len(name) > 64 || seen[name] {
				t.Errorf("the name %s is too long or not unique", name)
			}
			seen[name] = true
		}
	}
}
