package provider_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func ports(texts ...any) values { return values{"ports": texts} }

func (w *world) portLeadsTo(port int, want string) {
	w.t.Helper()
	if got := w.incus.PortLeadsTo("", "tcp", incustest.HostAddress, port); got != want {
		w.t.Errorf("port %d routes to %q, want %q", port, got, want)
	}
}

func TestPortsAreChangedInPlaceAndRepaired(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithDynamicNAT())
	r, config := w.app(), counted(2, ports("8080:80", "127.0.0.1:9000:9000/udp"))
	r.mustApply(counted(2))
	r.plan(config).expect(t, "rollout_plan.strategy", "in-place")
	r.mustApply(config)
	r.mustBeSettled(config)
	w.portLeadsTo(8080, "web-0-g0")
	r.expect("endpoints", "[tcp://0.0.0.0:8080; udp://127.0.0.1:9000]")

	w.must(w.incus.Edit("web-0-g0", func(i *incus.Instance) { i.Devices = map[string]map[string]string{} }))
	r.refresh()
	warns(t, r.plan(config).diagnostics, "Manual changes", "ports")
	r.mustApply(config)
	r.mustBeSettled(config)
	w.portLeadsTo(8080, "web-0-g0")

	config["image"] = "web/1.1.0"
	r.plan(config).expect(t, "rollout_plan.strategy", "blue-green")
	r.mustApply(config)
	r.mustBeSettled(config)
	w.portLeadsTo(8080, "web-0-g1")

	delete(config, "ports")
	r.mustApply(config)
	r.mustBeSettled(config)
	w.portLeadsTo(8080, "")
}

func TestInstanceWithPortsIsImportedWithoutChanges(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithDynamicNAT())
	config := values{"name": "nas", "image": "web/1.0.0", "ports": []any{"8080:80"}}
	w.machine().mustApply(config)
	w.portLeadsTo(8080, "nas")
	imported := w.machine()
	w.mustNot("import", imported.importBy("nas", nil))
	imported.mustBeSettled(config)
}

func TestBadPortsAreRefusedInThePlan(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithDynamicNAT())
	r := w.app()
	says(t, r.validate(counted(1, ports("8000-8010:80"))), "Invalid port", "different lengths")
	says(t, r.validate(counted(1, ports(nil))), "Invalid port", "needs a port of the server")
	says(t, r.validate(counted(1, ports("80:80", "127.0.0.1:80:81"))), "Invalid port", "need the same port")
	device := values{"devices": values{"web": values{"type": "proxy", "listen": "tcp:0.0.0.0:80", "connect": "tcp:127.0.0.1:80"}}}
	says(t, r.validate(counted(1, ports("80:80"), device)), "Invalid port", "the device web")

	w.mustNot("plan", r.planOnce(counted(1, ports("80:80"))).diagnostics)
	says(t, w.app().planOnce(counted(1, ports("80:81"), values{"name": "other"})).diagnostics, "Change refused", `"web" in this configuration needs it too`)
}
