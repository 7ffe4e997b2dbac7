package rollout_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// The apply after a kill keeps a committed version. So a rollback must revoke the commit before it touches the instances or the data.
func TestKilledRollbackAfterTheCommitNeverMixesVersionAndData(t *testing.T) {
	late := jointCases[slices.IndexFunc(jointCases, func(c jointCase) bool { return c.name == "late failure" })]
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.write("b")
		rewind := w.Checkpoint()

		rewind()
		late.fault(w)
		w.Fails(w.to(late.version, "")).Because(rollouttest.BadVersion)
		writes := slices.DeleteFunc(w.Server.Requests(), func(r incustest.Request) bool { return !r.Mutating() })
		commit := slices.IndexFunc(writes, func(r incustest.Request) bool { return bytes.Contains(r.Body, []byte(app.KeyCommitted+`":"wiki/2/`)) })
		if commit < 0 {
			t.Fatal("no write has committed the update")
		}

		for write := commit + 1; write <= len(writes) && !t.Failed(); write++ {
			rewind()
			late.killAt(w, write, "wiki")
		}
	})
}
