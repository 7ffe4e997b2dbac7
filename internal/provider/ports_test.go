package provider_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func ports(texts ...any) Values { return Values{"ports": texts} }

func TestPortsAreChangedInPlaceAndRepaired(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithDynamicNAT())
	r, config := w.App(), Counted(2, ports("8080:80", "127.0.0.1:9000:9000/udp"))
	r.MustApply(Counted(2))
	r.Plan(config).Expect(t, "rollout_plan.strategy", "in-place")
	r.MustApply(config)
	r.MustBeSettled(config)
	w.PortLeadsTo(8080, "web-0-g0")
	r.Expect("endpoints", "[tcp://0.0.0.0:8080; udp://127.0.0.1:9000]")

	w.Must(w.Incus.Edit("web-0-g0", func(i *incus.Instance) { i.Devices = map[string]map[string]string{} }))
	r.Refresh()
	Warns(t, r.Plan(config).Diagnostics, "Manual changes", "ports")
	r.MustApply(config)
	r.MustBeSettled(config)
	w.PortLeadsTo(8080, "web-0-g0")

	config["image"] = "web/1.1.0"
	r.Plan(config).Expect(t, "rollout_plan.strategy", "blue-green")
	r.MustApply(config)
	r.MustBeSettled(config)
	w.PortLeadsTo(8080, "web-0-g1")

	delete(config, "ports")
	r.MustApply(config)
	r.MustBeSettled(config)
	w.PortLeadsTo(8080, "")
}

func TestInstanceWithPortsIsImportedWithoutChanges(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithDynamicNAT())
	config := Values{"name": "nas", "image": "web/1.0.0", "ports": []any{"8080:80"}}
	w.Machine().MustApply(config)
	w.PortLeadsTo(8080, "nas")
	imported := w.Machine()
	w.MustNot("import", imported.ImportBy("nas", nil))
	imported.MustBeSettled(config)
}

func TestBadPortsAreRefusedInThePlan(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithDynamicNAT())
	r := w.App()
	Says(t, r.Validate(Counted(1, ports("8000-8010:80"))), "Invalid port", "different lengths")
	Says(t, r.Validate(Counted(1, ports(nil))), "Invalid port", "needs a port of the server")
	Says(t, r.Validate(Counted(1, ports("80:80", "127.0.0.1:80:81"))), "Invalid port", "need the same port")
	device := Values{"devices": Values{"web": Values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}}}
	Says(t, r.Validate(Counted(1, ports("80:80"), device)), "Invalid port", "the device web")

	w.MustNot("plan", r.PlanOnce(Counted(1, ports("80:80"))).Diagnostics)
	Says(t, w.App().PlanOnce(Counted(1, ports("80:81"), Values{"name": "other"})).Diagnostics, "Change refused", `"web" in this configuration needs it too`)
}
