//go:build lab

package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/terraform"
)

// agentProcess returns the folder in /proc of the agent that serves Docker's API.
func (h *home) agentProcess() string {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	for _, process := range processes {
		if command, _ := os.ReadFile(process + "/cmdline"); string(command) == listing.Program+"\x00serve\x00" {
			return process
		}
	}
	h.b.Fatal("the agent of the socket doesn't run")
	return ""
}

// listContainers returns how long Docker's socket takes to list them, with a new connection.
func (h *home) listContainers() time.Duration {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", listing.ServerFile(h.client.Project()+"/home"))
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: time.Minute}

	began := time.Now()
	response, err := client.Get("http://docker/containers/json") //nolint:noctx // it has a timeout
	h.must(err)
	defer response.Body.Close()
	var all []json.RawMessage
	h.must(json.NewDecoder(response.Body).Decode(&all))
	if len(all) < 2*h.size-1 {
		h.b.Fatalf("the socket lists only %d containers", len(all))
	}
	return time.Since(began)
}

// measureSocket adds a homelabops_docker_socket, and removes it again.
func (h *home) measureSocket() {
	alone := func(ctx context.Context, _ ...string) (terraform.Output, error) {
		return h.Apply(ctx, "-target=homelabops_docker_socket.home")
	}
	note := func(what, unit string, goal, result float64) {
		name := fmt.Sprint(h.size, " stacks: ", what)
		record(name, unit, goal, result).section = wholeHome
		fmt.Printf("%s: %.2f%s\n", name, result, unit)
	}
	h.write("socket.tf", `resource "homelabops_docker_socket" "home" { name = "home" }`)
	h.run(alone)

	for range 5 {
		note("time to list the containers through Docker's socket", " ms", 50, h.listContainers().Seconds()*1000)
	}

	agent := h.agentProcess()
	percentOfACore := func(process string) float64 { // each tick is 10 ms, and the name of the process is in parentheses
		return float64(field(process+"/stat", ") ", 11)+field(process+"/stat", ") ", 12)) / restingTime.Seconds()
	}
	before := percentOfACore(agent)
	time.Sleep(restingTime)
	note("idle CPU of the agent behind Docker's socket", " %", 1, percentOfACore(agent)-before)
	note("memory of the agent behind Docker's socket", " MB", 40, float64(field(agent+"/status", "VmRSS:", 0))*1024/1e6)

	h.write("socket.tf", "")
	h.run(alone)
}
