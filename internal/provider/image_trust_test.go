package provider_test

import (
	"bytes"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestServerOnWhichAnImageCanBecomeRootGetsNoNewImage(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithOldContainers("7.0.1"))
	r := w.App()
	r.MustApply(containerApp())

	w.Configure(Values{"image_remotes": Values{"work": Values{"server": WorkRegistry, "protocol": "oci"}}})
	Says(t, r.Plan(containerApp(Values{"image": "work:web:2"})).Diagnostics, "Change refused", "could run code as root", "trust_images = true")
	Says(t, w.App().Plan(containerApp(Values{"name": "other"})).Diagnostics, "Change refused", "could run code as root")
	r.MustApply(containerApp(Values{"environment": Values{"SAME": "image"}}))
	r.MustNot("destroy", r.Destroy())
}

func TestLoginReachesTheServerOnlyWithSendLogin(t *testing.T) {
	t.Parallel()
	for _, sendLogin := range []any{nil, false, true} {
		w := newContainerWorld(t, currentIncus)
		remote := Values{"server": WorkRegistry, "protocol": "oci", "username": "ci", "password": "hush", "send_login": sendLogin}
		w.Configure(Values{"image_remotes": Values{"work": remote}})
		w.App().MustApply(containerApp())

		hasPassword := func(r incustest.Request) bool { return bytes.Contains(r.Body, []byte("hush")) }
		if wasSent := w.Incus.Count(hasPassword) > 0; wasSent != (sendLogin == true) {
			t.Errorf("with send_login = %v, the server has got the password: %t", sendLogin, wasSent)
		}
	}
}
