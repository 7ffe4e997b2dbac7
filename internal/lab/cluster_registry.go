package lab

import (
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"
)

// registryAddress is where tools/incus7 serves the lab's registry, and where its Incus looks for all public ones.
const registryAddress = "127.0.0.1:5000"

// ShareRegistry lets the members pull container images until the test ends. It needs tools/incus7.
func (c *Cluster) ShareRegistry(t testing.TB) {
	t.Helper()
	server := &http.Server{Handler: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registryAddress}), ReadHeaderTimeout: time.Minute}
	t.Cleanup(func() { _ = server.Close() })
	for _, member := range c.Members() {
		listener, err := openIn(member.networkNamespace(), func() (net.Listener, error) {
			return new(net.ListenConfig).Listen(t.Context(), "tcp", registryAddress)
		})
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = server.Serve(listener) }() // it ends with the test
	}
}
