package stacks_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestMain(m *testing.M) { providertest.Main(m, "../..") }
