package stacks_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestANodeThatReturnsNeedsNoApplyToJoinTheNetwork(t *testing.T) {
	t.Parallel()
	const file = `x-service: &service {image: "registry.example.net/web:${TAG:-1.0.0}", restart: always}
services:
  web: {<<: *service, deploy: {placement: {constraints: [node.hostname == m1]}}}
  db: {<<: *service, deploy: {placement: {constraints: [node.hostname == m2]}}}
networks: {default: {name: edge}}
`
	for _, status := range []string{"Evacuated", "Offline"} {
		s := NewShop(t, HomeCluster...)
		s.Write("compose.yaml", file)
		s.MustApply(s.Config)

		s.Incus.SetMemberStatus("m3", status)
		s.MustNot("refresh", s.Refresh())
		s.MustApply(s.Tag("1.1.0"))
		s.MustBeSettled(s.Tag("1.1.0"))
		s.Incus.OnlineMember("m3")

		s.Edit("shop-db", func(i *incus.Instance) { i.Location = "m3" }) // it stands for any client there
		s.Resolves("shop-db", "web", "shop-web")
	}
}
