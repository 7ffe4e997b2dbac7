package provider_test

import (
	"crypto/rand"
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestImportDoesNotRestoreOutdatedArguments(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	var note strings.Builder // too long to be stored, even when compressed
	for note.Len() < 128<<10 {
		note.WriteString(rand.Text())
	}
	r.MustApply(Web(Values{"config": Values{"user.note": note.String()}}))
	r.Expect("rollout_plan.strategy", "in-place")
	imported := w.App()
	w.MustNot("import", imported.ImportBy("web", nil))
	imported.Expect("image", "-")

	r.MustApply(Web())
	imported = w.App()
	w.MustNot("import", imported.ImportBy("web", nil))
	imported.MustBeSettled(Web())
}
