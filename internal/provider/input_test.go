package provider_test

import (
	"context"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestBadInputGetsAClearError(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		config  Values
		summary string
		parts   []string
	}{
		"unknown type":               {Web(Values{"type": "generic-statless"}), "Unknown App type", []string{`Did you mean "generic-stateless"?`, "haproxy, k8s-control-plane, "}},
		"unknown parameter":          {Values{"name": "a", "type": "nginx", "image": "a", "replicas": 1, "params": Values{"prot": 8080}}, "Unknown parameter", []string{`Did you mean "port"?`}},
		"parameter of another kind":  {Values{"name": "a", "type": "nginx", "image": "a", "replicas": 1, "params": Values{"port": "x"}}, "Wrong parameter type", []string{"params.port", "1 to 65535"}},
		"missing parameter":          {Values{"name": "a", "type": "alloy", "image": "a", "replicas": 1}, "Missing parameter", []string{`"config" is required`}},
		"params that are no object":  {Web(Values{"params": "port=80"}), "Wrong type", nil},
		"replicas 0":                 {Web(Values{"replicas": 0}), "Invalid replicas", []string{"Replicas is 0", "destroy the resource"}},
		"replicas below 0":           {Web(Values{"replicas": -2}), "Invalid replicas", []string{"Replicas is -2"}},
		"replicas as text":           {Web(Values{"replicas": "many"}), "Invalid replicas", []string{`"many"`, `"per-node"`}},
		"replicas with a fraction":   {Web(Values{"replicas": "1.5"}), "Invalid replicas", []string{`"1.5"`}},
		"too many replicas":          {Web(Values{"replicas": 100000}), "Invalid replicas", []string{"1000"}},
		"per-node without nodes":     {Web(Values{"replicas": "per-node"}), "Missing nodes", []string{"data.homelabops_nodes"}},
		"per-node with no node":      {Web(Values{"replicas": "per-node", "nodes": []any{}}), "Missing nodes", []string{"nodes is empty", "mock_data"}},
		"nodes without per-node":     {Web(Values{"nodes": []any{"a"}}), "Unexpected nodes", []string{`"per-node"`}},
		"name with capitals":         {Web(Values{"name": "Web"}), "Invalid name", []string{"not a valid name"}},
		"name with a dot":            {Web(Values{"name": "a.b"}), "Invalid name", []string{"not a valid name"}},
		"name that is empty":         {Web(Values{"name": ""}), "Invalid name", []string{"not a valid name"}},
		"name that is too long":      {Web(Values{"name": strings.Repeat("a", 60)}), "Invalid name", []string{"60 characters", "at most 51"}},
		"nodes of one label":         {Web(Values{"replicas": "per-node", "nodes": []any{"rack.1", "rack-1"}}), "Invalid node", []string{`"rack-1" and "rack.1"`, "in instance names"}},
		"node without a label":       {Web(Values{"replicas": "per-node", "nodes": []any{"..."}}), "Invalid node", []string{`"..."`, "no letters or digits"}},
		"name too long for a node":   {Web(Values{"name": strings.Repeat("a", 40), "replicas": "per-node", "nodes": []any{"node-with-a-long-name"}}), "Invalid name", []string{"node-with-a-long-name"}},
		"image with a space":         {Web(Values{"image": "web 1"}), "Invalid image", []string{"space"}},
		"image that is empty":        {Web(Values{"image": ""}), "Invalid image", []string{"empty"}},
		"image without remote":       {Web(Values{"image": ":web"}), "Invalid image", []string{"no remote before the colon"}},
		"image of unknown remote":    {Web(Values{"image": "lab:web/1.0"}), "Unknown image remote", []string{"docker, ghcr, images", "image_remotes"}},
		"two probes":                 {Web(Values{"health": Values{"tcp": Values{"port": 80}, "exec": Values{"command": []any{"x"}}}}), "Invalid health check", []string{"2 are set"}},
		"probe path without slash":   {Web(Values{"health": Values{"http": Values{"port": 80, "path": "ready"}}}), "Invalid health check", []string{"begin with a slash"}},
		"invalid status code":        {Web(Values{"health": Values{"http": Values{"port": 80, "status": []any{700}}}}), "Invalid health check", []string{"700"}},
		"empty command":              {Web(Values{"health": Values{"exec": Values{"command": []any{}}}}), "Invalid health check", []string{"command is empty"}},
		"interval without unit":      {Web(Values{"health": Values{"exec": Values{"command": []any{"x"}}, "interval": "2"}}), "Invalid duration", []string{`"2"`, `"10s"`}},
		"interval of zero":           {Web(Values{"health": Values{"exec": Values{"command": []any{"x"}}, "interval": "0s"}}), "Invalid duration", []string{"greater than zero"}},
		"negative duration":          {Web(Values{"rollout": Values{"settle_time": "-1s"}}), "Invalid duration", []string{"negative"}},
		"deadline before the gate":   {Web(Values{"rollout": Values{"min_healthy_time": "10m"}}), "Deadline too short", []string{"10m0s", "5m0s"}},
		"max_parallel 0":             {Web(Values{"rollout": Values{"max_parallel": 0}}), "Invalid Attribute Value", []string{"rollout.max_parallel"}},
		"listen address with port":   {Web(Values{"endpoint": Values{"listen_address": "10.0.0.1:80", "ports": []any{Values{"listen": 80}}}}), "Invalid listen address", []string{"10.0.0.1:80", "without port"}},
		"listen address of loopback": {Web(Values{"endpoint": Values{"listen_address": "127.0.0.1", "ports": []any{Values{"listen": 80}}}}), "Invalid listen address", []string{"127.0.0.1"}},
		"secrets without a version":  {Web(Values{"secrets_wo": Values{"a": "b"}}), "Invalid Attribute Combination", []string{"secrets_wo_version"}},
		"secret of unknown replica":  {Web(Values{"secrets_wo": Values{"7/a": "b"}, "secrets_wo_version": 1}), "Unknown replica", []string{`secrets_wo has an entry for replica "7"`}},
		"secret that is empty":       {Web(Values{"secrets_wo": Values{"a": ""}, "secrets_wo_version": 1}), "Empty secret", []string{"The secret a is empty"}},
		"secret with a path":         {Web(Values{"secrets_wo": Values{"../a": "b"}, "secrets_wo_version": 1}), "Unknown replica", nil},
		"invalid secret name":        {Web(Values{"secrets_wo": Values{"0/../a": "b"}, "secrets_wo_version": 1}), "Invalid secret name", nil},
		"own address":                {Web(Values{"endpoint": Values{"listen_address": "10.99.0.1", "ports": []any{Values{"listen": 80}}}}), "Change refused", []string{"own address"}},
		"DHCP range":                 {Web(Values{"endpoint": Values{"listen_address": "10.99.0.50", "ports": []any{Values{"listen": 80}}}}), "Change refused", []string{"listen address 10.99.0.50", "DHCP range"}},
		"broadcast address":          {Web(Values{"endpoint": Values{"listen_address": "10.99.0.255", "ports": []any{Values{"listen": 80}}}}), "Change refused", []string{"broadcast"}},
		"vrrp: network's address":    {floating("203.0.113.0", 24), "Invalid listen address", []string{"203.0.113.0/24 itself"}},
		"vrrp: broadcast address":    {floating("203.0.113.255", 24), "Invalid listen address", []string{"broadcast address of the network 203.0.113.0/24"}},
		"vrrp: prefix too long":      {floating("::ffff:203.0.113.7", 33), "Invalid prefix length", []string{"the 32 bits of 203.0.113.7"}},
		"port given twice":           {Web(Values{"endpoint": Values{"listen_address": "10.0.0.1", "ports": []any{Values{"listen": 80}, Values{"listen": 80, "protocol": "tcp"}}}}), "Duplicate port", []string{"ports[0] and ports[1]"}},
		"port out of range":          {Web(Values{"endpoint": Values{"listen_address": "10.0.0.1", "ports": []any{Values{"listen": 70000}}}}), "Invalid Attribute Value", []string{"70000"}},
		"no ports":                   {Web(Values{"endpoint": Values{"listen_address": "10.0.0.1", "ports": []any{}}}), "Invalid Attribute Value", []string{"at least 1"}},
		"unknown protocol":           {Web(Values{"endpoint": Values{"listen_address": "10.0.0.1", "ports": []any{Values{"listen": 80, "protocol": "sctp"}}}}), "Invalid Attribute Value Match", []string{"sctp"}},
		"limit with prefix":          {Web(Values{"limits": Values{"limits.cpu": "1"}}), "Unknown limit", []string{`Use "cpu"`}},
		"unknown limit":              {Web(Values{"limits": Values{"mem": "1GiB"}}), "Unknown limit", []string{`"mem"`, "memory"}},
		"memory as in Docker":        {Web(Values{"limits": Values{"memory": "512m"}}), "Invalid limit", []string{`"512m"`, `"512MiB"`}},
		"part of a CPU":              {Web(Values{"limits": Values{"cpu": "0.5"}}), "Invalid limit", []string{"cpu.allowance"}},
		"limit that is null":         {Web(Values{"limits": Values{"cpu": nil}}), "Null value", []string{"cpu"}},
		"reserved variable":          {Web(Values{"environment": Values{"HOMELABOPS_APP": "x"}}), "Reserved environment variable", []string{"HOMELABOPS_APP"}},
		"variable with a space":      {Web(Values{"environment": Values{"A B": "x"}}), "Invalid environment variable", []string{"A B"}},
		"variable that is null":      {Web(Values{"environment": Values{"A": nil}}), "Null value", []string{"A in environment"}},
		"our own configuration key":  {Web(Values{"config": Values{"user.homelab-ops.app": "x"}}), "Reserved configuration key", nil},
		"limit as configuration":     {Web(Values{"config": Values{"limits.cpu": "1"}}), "Reserved configuration key", []string{"limits = {"}},
		"relative file":              {Web(Values{"files": Values{"etc/a": Values{"content": "x"}}}), "Invalid file path", []string{"etc/a"}},
		"file mode":                  {Web(Values{"files": Values{"/etc/a": Values{"content": "x", "mode": "rw"}}}), "Invalid file mode", []string{`"0644"`}},
		"file mode 000":              {Web(Values{"files": Values{"/etc/a": Values{"content": "x", "mode": "000"}}}), "Invalid file mode", []string{`"000"`}},
		"file owner":                 {Web(Values{"files": Values{"/etc/a": Values{"content": "x", "uid": -1}}}), "Invalid Attribute Value", []string{"uid"}},
		"on_failure":                 {Web(Values{"on_failure": "explode"}), "Invalid Attribute Value Match", []string{"explode"}},
		"profile twice":              {Web(Values{"profiles": []any{"default", "default"}}), "Invalid profile", []string{"default"}},
		"timeout":                    {Web(Values{"timeouts": Values{"create": "soon"}}), "Invalid Attribute Value Time Duration", []string{"soon"}},
	} {
		t.Run(name, func(t *testing.T) {
			Says(t, NewWorld(t).App().Plan(one.config).Diagnostics, one.summary, one.parts...)
			// `terraform validate` finds all errors that need neither the server nor the provider's configuration.
			if one.summary != "Change refused" && one.summary != "Unknown image remote" {
				Says(t, NewWorldUnconfigured(t).App().Validate(one.config), one.summary, one.parts...)
			}
		})
	}
}

func TestSeveralMistakesAreReportedAtOnce(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	diagnostics := w.App().Validate(Web(Values{"image": "a b", "replicas": 0, "environment": Values{"=": "x"}, "name": "A"}))
	for _, summary := range []string{"Invalid image", "Invalid replicas", "Invalid environment variable", "Invalid name"} {
		Says(t, diagnostics, summary)
	}
}

func TestMissingObjectsAreAWarningAtPlanAndAnErrorAtApply(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	c := r.Plan(Web(Values{"network": "lan", "storage_pool": "fast", "endpoint": nil}))
	w.MustNot("plan", c.Diagnostics)
	if got := Texts(c.Diagnostics); !strings.Contains(got, `Network "lan" does not exist. Storage pool "fast" does not exist.`) {
		t.Errorf("the plan says %q", got)
	}
	Says(t, r.CarryOut(c), "Change refused", `network "lan" does not exist`, "Nothing was changed")
	if !r.State.IsNull() {
		t.Error("the refused App is in state")
	}
}

func TestMissingImageFailsBeforeAnyChange(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	Says(t, r.Apply(Web(Values{"image": "web/9.9.9"})), "Image not available", "web/9.9.9", "Nothing was changed")
	if !r.State.IsNull() || len(w.Incus.Names()) > 0 {
		t.Errorf("state is %s, the server has %v", r.State, w.Incus.Names())
	}
}

func TestMissingProject(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"project": "attic"})
	Says(t, w.App().Plan(Web()).Diagnostics, "Project does not exist", `no project "attic"`, "Create it")
}

func TestAppInAnotherProjectStaysInState(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	w.Configure(Values{"project": "attic"})
	Says(t, r.Refresh(), "App is in another project", `"default"`, `"attic"`)
	if r.State.IsNull() {
		t.Error("the App was removed from state")
	}
}

// floating returns an App of type haproxy with a VRRP address.
func floating(address string, length int) Values {
	return Values{
		"name": "proxy", "type": "haproxy", "image": "web/1.0.0", "replicas": 2, "upstreams": Values{"web": Values{"app": "web"}},
		"params":   Values{"frontends": []any{Values{"name": "web", "port": 80, "upstream": "web"}}},
		"endpoint": Values{"listen_address": address, "ports": []any{Values{"listen": 80}}, "vrrp": Values{"router_id": 1, "prefix_length": length}},
	}
}

func TestVRRPAddressIsWrittenInTheKernelsNotation(t *testing.T) {
	t.Parallel()
	for written, want := range map[string]struct {
		address string
		length  int
	}{"2001:DB8:0::07": {"2001:db8::7/64", 64}, "::ffff:203.0.113.7": {"203.0.113.7/24", 24}} {
		w := NewWorld(t)
		w.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
			if c.Command[0] == "cat" {
				return incus.ExecResult{Stdout: []byte("MASTER\n")}, nil // state file of keepalived
			}
			return incus.ExecResult{}, nil
		}
		w.App().MustApply(Web())
		config := floating(written, want.length)
		config["health"] = Values{"exec": Values{"command": []any{"healthy"}}}
		r := w.App()
		r.MustApply(config)
		if text, _, _ := w.Incus.File("proxy-0-g0", "/etc/keepalived/keepalived.conf"); !strings.Contains(string(text), " "+want.address+" dev eth0\n") {
			t.Errorf("with listen_address = %s, keepalived.conf is\n%s", written, text)
		}
		r.MustBeSettled(config)

		r.Plan(With(config, "environment", Values{"A": "b"})).Expect(t, "rollout_plan.summary",
			"#2: 1.0.0 (same version), blue-green, open connections break when the address moves; changed: environment.A")
	}
}
