// Package k8s contains the App types k8s-worker and k8s-control-plane. Their images start Kubernetes and join the cluster. The provider
// gives them the addresses to join, checks them, and removes old instances from the cluster.
package k8s

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// folder holds the address files: one per upstream, plus joinPath.
const folder = "/etc/homelab-ops/kubernetes/"

const (
	requestTimeout = 10 * time.Second
	// changeTimeout is how long a check or change of the cluster is retried, for example during a leader election.
	changeTimeout = 30 * time.Second
	// promoteTimeout expires before the engine's own timeout, so that users see the cause instead of a generic timeout error.
	promoteTimeout = 90 * time.Second
	detachTimeout  = time.Minute
	pause          = time.Second
)

// Notes shared by the documentation pages of both App types.
const (
	localData = "~> An update deletes the data that pods store on an instance or on its `volumes`. " +
		"This includes `emptyDir`, `hostPath` and the `local-path` storage class of k3s. Use network storage for persistent volumes."
	kubeadmExample = "https://github.com/homelabops/terraform-provider-homelabops/tree/main/examples/kubernetes"

	testedWith = "~> This type's example is not tested, and neither are k3s and RKE2. Its privileges let root in a node become root on the server, " +
		"and let Kubernetes change the server's kernel settings. [Kubernetes with kubeadm](" + kubeadmExample + ") is tested, and needs no privileges."
)

// desired returns a spec with one file per upstream. Each file lists the addresses of the upstream's replicas.
func desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	for name, upstream := range a.Upstreams {
		file := renderer.File{Path: folder + name}
		for _, r := range upstream.Replicas {
			file.Content += r.Address + "\n"
		}
		if err := spec.AddInPlaceFiles(file); err != nil {
			return spec, err
		}
	}
	return spec, nil
}

func writeAddresses(ctx context.Context, m renderer.Machine, instance string, spec renderer.Spec) error {
	for _, file := range spec.InPlace.Files {
		if err := m.PushFile(ctx, instance, file); err != nil {
			return fmt.Errorf("could not write %s in %s: %w", file.Path, instance, err)
		}
	}
	return nil
}

// validateVersion rejects a version that can't be a Kubernetes version, such as the 13 taken from "images:debian/13".
func validateVersion(a renderer.App) error {
	if v, err := version.Parse(a.Version); err == nil && a.Known("version") && v.Number(0) != 1 {
		return renderer.Problem{Path: "version", Summary: "Invalid version",
			Detail: fmt.Sprintf("%s is not a version of Kubernetes: set version to the release that the instances run, such as \"1.34.3\".", a.Version)}
	}
	return nil
}

// checkVersion returns an error unless the running version matches the wanted version. For example, "1.31.2+k3s1" matches
// both "1.31.2" and "1.31". If the wanted version can't be parsed, anything matches.
func checkVersion(program, running, wanted string) error {
	want, err := version.Parse(wanted)
	if err != nil {
		return nil
	}
	numbers := 2
	if strings.Contains(wanted, want.Series(3)) {
		numbers = 3
	}
	if have, err := version.Parse(running); err != nil || have.Series(numbers) != want.Series(numbers) {
		return renderer.Terminal(fmt.Errorf("%s runs version %s instead of %s", program, running, wanted))
	}
	return nil
}

// retry calls try until it succeeds or returns renderer.ErrTerminal. After the timeout, it returns the last error.
func retry(ctx context.Context, timeout time.Duration, try func() error) error {
	end := time.Now().Add(timeout)
	for {
		err := try()
		if err == nil || errors.Is(err, renderer.ErrTerminal) || !time.Now().Before(end) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		case <-time.After(pause):
		}
	}
}

// candidateOf returns a Cluster with the candidate (h.Green) as Self. ok is false if h.Green is already promoted, for example
// when the engine calls Promote before it removes an instance.
func candidateOf(h renderer.Handover) (c renderer.Cluster, ok bool) {
	for _, p := range h.Peers {
		if p.Instance == h.Green.Instance && p.Active {
			return c, false
		}
	}
	return renderer.Cluster{App: h.App, Self: renderer.Peer{Target: h.Green}, Peers: h.Peers, Prober: h.Look}, true
}
