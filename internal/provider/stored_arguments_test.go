package provider_test

import (
	"crypto/rand"
	"strings"
	"testing"
)

func TestImportDoesNotRestoreOutdatedArguments(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	var note strings.Builder // too long to be stored, even when compressed
	for note.Len() < 128<<10 {
		note.WriteString(rand.Text())
	}
	r.mustApply(web(values{"config": values{"user.note": note.String()}}))
	r.expect("rollout_plan.strategy", "in-place")
	imported := w.app()
	w.mustNot("import", imported.importBy("web", nil))
	imported.expect("image", "-")

	r.mustApply(web())
	imported = w.app()
	w.mustNot("import", imported.importBy("web", nil))
	imported.mustBeSettled(web())
}
