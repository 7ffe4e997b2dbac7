//go:build lab

package incustest_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

func TestOnHostLoadBalancerContract(t *testing.T) {
	host := lab.AttachHost(t)
	image := host.Image(t, "web/1.0.0")
	client, err := incus.New(incus.Config{Address: "unix://" + host.Socket(), Project: host.Project(t), UserAgent: "incustest"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	target := incustest.Target{Client: client, Image: image, Network: lab.HostOverlay, Pool: host.Pool()}
	incustest.RunLoadBalancerContract(t, target, host.OverlayAddress(t, 20).String())
}
