package volume

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

func TestWhichNamesAreReadForAnOwner(t *testing.T) {
	long := strings.Repeat("a", 58)
	for _, c := range []struct {
		holder, name string
		read         bool
	}{
		{"shop", "shop-db", true},
		{"shop", "shop-web-0-cache-g2", true},
		{"shop", withSuffix("shop-db", "-20260102-150405"), true},
		{long, withSuffix(long+"-data", "-"+app.BackupPoint("0123abcd")), true},
		{"media.log", "media.log", true},
		{"media.log", withSuffix("media.log", "-20260102-150405"), true},
		{"shop", "shop-web.log", false},
		{"shop", "shop2-db", false},
		{long, long[1:] + "-db", false},
	} {
		if got := NamesOf("other", c.holder)(c.name); got != c.read {
			t.Errorf("%s is read for %s: %t", c.name, c.holder, got)
		}
	}
}
