package incustest_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func TestInMemoryLoadBalancerContract(t *testing.T) {
	server := incustest.New(incustest.WithOverlay())
	server.AddImage("busybox/1", "1")
	target := incustest.Target{Client: server.Client(t), Image: "busybox/1", Network: incustest.OverlayNetwork, Pool: incustest.DefaultPool}
	incustest.RunLoadBalancerContract(t, target, "10.99.1.1")
}
