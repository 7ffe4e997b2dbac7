//go:build lab

package bench

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/faultproxy"
)

// meter counts the provider's requests, and writes each to a file with its start and its duration.
type meter struct {
	log   *os.File
	count atomic.Int64
}

// meterRequests puts a meter between the provider and the server.
func (r *rig) meterRequests(name string) *meter {
	log, err := os.Create("requests-" + name + ".out")
	r.must(err)
	r.b.Cleanup(func() { r.must(log.Close()) })

	m := &meter{log: log}
	proxy := faultproxy.Start(r.b, r.lab.Socket())
	proxy.Set(m.pass)
	r.must(r.Write("provider.tf", strings.ReplaceAll(r.provider, r.lab.Socket(), proxy.Socket())))
	return m
}

func (m *meter) pass(w http.ResponseWriter, r *http.Request, next http.Handler) {
	m.count.Add(1)
	began := time.Now()
	defer func() { // the proxy panics if the client has left
		fmt.Fprintf(m.log, "%s %.3f %s %s\n", began.Format("15:04:05.000"), time.Since(began).Seconds(), r.Method, r.URL)
	}()
	next.ServeHTTP(w, r)
}

// during returns the number of requests of a step.
func (m *meter) during(step string, do func()) int64 {
	fmt.Fprintln(m.log, "==", step)
	before := m.count.Load()
	do()
	return m.count.Load() - before
}
