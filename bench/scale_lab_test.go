//go:build lab

package bench

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tfprotov6/tf6server"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
)

// listTime is how long Incus 6.0.4 takes for each instance in a list.
const listTime = 10 * time.Millisecond

// BenchmarkScale plans 100 Apps with 10 replicas each, on the in-memory Incus.
func BenchmarkScale(b *testing.B) {
	server := incustest.New(incustest.WithNetwork("large", "bridge", "10.64.0.1/16"))
	server.AddImage("web/1.0.0", "1.0.0")
	r := newRigOn(b, strings.TrimPrefix(server.ServeUnix(b), "unix://"), "default")
	r.configure("count", 100, "replicas", 10, "network", `"large"`, "health", `{ exec = { command = ["true"] } }`)
	r.run(r.Apply)
	server.Meanwhile(0, incustest.To(http.MethodGet, "/1.0/instances"), func(context.Context) bool {
		time.Sleep(1000 * listTime)
		return true
	})
	megabytes, cpu := r.usage(func() { r.run(r.Plan) })
	record("memory with 1,000 replicas", " MB", 150, megabytes)
	record("CPU time of the provider in a plan of 1,000 replicas", " s", 0, cpu.Seconds())
	program, err := os.Stat(filepath.Join(r.built, "terraform-provider-homelabops"))
	r.must(err)
	record("size of the provider, with symbols", " MB", 0, float64(program.Size())/1e6)
	r.profile()
}

// profile writes the pprof profiles of a plan. For this, the provider runs in the benchmark's own process.
func (r *rig) profile() {
	r.b.Setenv("TF_LOG_SDK", "off") // as in provider.Serve
	defer debug.SetGCPercent(debug.SetGCPercent(150))
	served, err := provider.NewServer(provider.Options{Version: "bench"})
	r.must(err)
	const name = "registry.terraform.io/homelabops/homelabops"
	started := make(chan *plugin.ReattachConfig)
	go func() {
		_ = tf6server.Serve(name, func() tfprotov6.ProviderServer { return served }, tf6server.WithDebug(r.b.Context(), started, make(chan struct{})),
			tf6server.WithGoPluginLogger(hclog.NewNullLogger()), tf6server.WithLogEnvVarName("bench"))
	}()
	r.b.Setenv("TF_LOG_PROVIDER_BENCH", "off")
	at := <-started
	r.Env = []string{fmt.Sprintf(`TF_REATTACH_PROVIDERS={%q:{"Protocol":"grpc","ProtocolVersion":6,"Pid":%d,"Test":true,"Addr":{"Network":"unix","String":%q}}}`, name, at.Pid, at.Addr)}
	file := func(name string) *os.File {
		f, err := os.Create(name + ".pprof")
		r.must(err)
		r.b.Cleanup(func() { _ = f.Close() })
		return f
	}
	allocations := func(name string) {
		runtime.GC()
		r.must(pprof.Lookup("allocs").WriteTo(file(name), 0))
	}
	allocations("allocs-before")
	r.must(pprof.StartCPUProfile(file("cpu")))
	r.run(r.Plan)
	pprof.StopCPUProfile()
	allocations("allocs")
}
