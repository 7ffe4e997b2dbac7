package provider_test

import (
	"runtime/debug"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/binary"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(-1) // with the limit, this saves a third of the CPU time
	debug.SetMemoryLimit(1 << 30)
	binary.UsePlaceholders()
	m.Run()
}
