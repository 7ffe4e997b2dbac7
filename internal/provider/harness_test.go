package provider_test

import (
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// served creates the App web in a new world. It returns the world and the resource of the App.
func served(t *testing.T) (*World, *TestResource) {
	t.Helper()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Web())
	return w, r
}
