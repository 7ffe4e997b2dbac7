package provider_test

import (
	"runtime/debug"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // saves a quarter of the CPU time
	binary.UsePlaceholders()
	m.Run()
}
