//go:build lab

package bench

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// How many instances the provider creates or deletes at the same time, and how many resources Terraform does.
const (
	replicasAtOnce = 8
	appsAtOnce     = 10
)

// floor measures direct API calls for a number of instances.
func (r *rig) floor(instances, atOnce int, do func(name string) error) time.Duration {
	begin := time.Now()
	var group errgroup.Group
	group.SetLimit(atOnce)
	for n := range instances {
		group.Go(func() error { return do(fmt.Sprintf("floor-%d", n)) })
	}
	r.must(group.Wait())
	return time.Since(begin)
}

func (r *rig) wait(op incus.Operation, err error) error {
	if err != nil {
		return err
	}
	return op.Wait(r.b.Context())
}

func (r *rig) launch(name, image string) error {
	return r.wait(r.client.CreateInstance(r.b.Context(), incus.InstancesPost{
		Name: name, Source: incus.InstanceSource{Type: "image", Alias: image}, Start: true, InstancePut: incus.InstancePut{Profiles: []string{"default"}},
	}))
}

func (r *rig) list(string) error {
	_, err := r.client.GetInstances(r.b.Context(), incus.InstancesFilter{})
	return err
}

func (r *rig) setState(name, action string) error {
	return r.wait(r.client.UpdateInstanceState(r.b.Context(), name, incus.InstanceStatePut{Action: action, Timeout: 30}))
}

// remove stops an instance gracefully, as the provider does, and deletes it.
func (r *rig) remove(name string) error {
	if err := r.setState(name, "stop"); err != nil {
		return err
	}
	return r.wait(r.client.DeleteInstance(r.b.Context(), name))
}

// find waits until an instance answers, and returns its URL.
func (r *rig) find(name string) (string, error) {
	var url string
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if url == "" {
			state, err := r.client.GetInstanceState(r.b.Context(), name)
			if err != nil {
				return "", err
			}
			for _, a := range state.Network["eth0"].Addresses {
				if a.Family == "inet" {
					url = "http://" + net.JoinHostPort(a.Address, "8080")
				}
			}
		}
		if url != "" && answers(url) {
			return url, nil
		}
	}
	return "", fmt.Errorf("%s does not answer", name)
}

func (r *rig) url(name string) string {
	url, err := r.find(name)
	r.must(err)
	return url
}

// pass waits until an instance answers, and then for the gate.
func (r *rig) pass(name string) error {
	_, err := r.find(name)
	time.Sleep(gate)
	return err
}

// answers accepts any status: the stand-in of a service has no page at /.
func answers(url string) bool {
	dialer := net.Dialer{Timeout: 15 * time.Millisecond} // a stopped instance sends no reset, so this is the resolution of a downtime
	client := http.Client{Timeout: 100 * time.Millisecond, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialer.DialContext}}
	response, err := client.Get(url)
	if err == nil {
		_ = response.Body.Close()
	}
	return err == nil
}

// downtime returns the longest time between two answers, from before a change until there is an answer after it.
func (r *rig) downtime(answers func() bool, change func()) time.Duration {
	changing, done := context.WithCancel(r.b.Context())
	defer done()
	longest := make(chan time.Duration, 1)
	go func() {
		last, gap := time.Now(), time.Duration(0)
		for over := false; !over && r.b.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			if changed := changing.Err() != nil; answers() {
				gap = max(gap, time.Since(last))
				last = time.Now()
				over = changed
			}
		}
		longest <- gap
	}()
	change()
	done()
	select {
	case gap := <-longest:
		return gap
	case <-time.After(2 * time.Minute):
		r.b.Fatal("nothing answers after the change")
		return 0
	}
}
