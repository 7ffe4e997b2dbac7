package k8s

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// ControlPlane implements the App type "k8s-control-plane".
type ControlPlane struct{}

var (
	_ renderer.Clustered   = ControlPlane{}
	_ renderer.Recoverer   = ControlPlane{}
	_ renderer.SkewChecker = ControlPlane{}
	_ renderer.Validator   = ControlPlane{}
)

const (
	etcdUpstream   = "etcd"
	joinPath       = folder + "join"
	restartTimeout = 3 * time.Minute
)

// Type implements renderer.Renderer.
func (ControlPlane) Type() renderer.Type {
	return renderer.Type{
		Name: "k8s-control-plane", Versions: version.KubernetesControlPlane,
		Description: "The control plane of a Kubernetes cluster: k3s servers, RKE2 servers or control plane nodes of kubeadm. " +
			"etcd runs in each instance, unless you set `upstreams.etcd`. The SQLite datastore of k3s is not supported.\n\n" +
			"An instance is healthy when its API server passes `/readyz` and reports the configured `version`. " +
			"Before the provider deletes an instance, it drains the Node as for a [worker](#k8s-worker), and removes the etcd member. " +
			"The etcd leader is replaced last.\n\n" +
			"Upgrade by one minor release at a time. The plan refuses downgrades, and versions that would leave a Node more than three minor releases behind. " +
			"`version` only tells the provider what to expect: to upgrade, also change the image or the installation script.\n\n" +
			"Take a snapshot of etcd before an upgrade. With `replicas = 1`, etcd has two members during an update, and loses its quorum if either fails.\n\n" +
			"After the provider has removed a k3s or RKE2 server from etcd, the server can rejoin in the moment before its instance stops. " +
			"This leaves a dead member in etcd until an apply next changes the App. " +
			"With `replicas = 1`, etcd then loses its quorum: recover with `k3s server --cluster-reset` or `rke2 server --cluster-reset`.\n\n" +
			localData,
		Image: "Each instance must wait until the file `" + joinPath + "` has content, and then start Kubernetes. " +
			"If the file contains `init`, the instance must create the cluster. Otherwise it contains the IP address of the instance to join, without a port. " +
			"The provider reads the credentials for the API server (port 6443) and etcd (port 2379) from the files that k3s, RKE2 or kubeadm write.\n\n" +
			"kubeadm needs three more things, which [its example](" + kubeadmExample + ") does. " +
			"Its `controlPlaneEndpoint` must work before the App's `endpoint` does, which is only after all instances have joined. " +
			"The cluster's keys must still be there for an update, but kubeadm deletes its upload after two hours. " +
			"An upgrade must set `kubernetesVersion` in the ConfigMap `kubeadm-config`, from which `kubeadm join` takes its version.\n\n" + testedWith,
		Class: app.QuorumMember,
		Params: []renderer.Param{drainParam, {
			Name: "restart", Kind: renderer.List,
			Description: "Command to restart the API server with etcd's current addresses and wait until the server is ready. " +
				"The provider runs it in one instance after another if the addresses of etcd change, and after an in-place update. Required if `upstreams.etcd` is set.",
		}},
		Upstreams: []renderer.UpstreamSpec{{
			Name: etcdUpstream, Types: []string{"etcd"},
			Description: "External etcd. The file `" + folder + etcdUpstream + "` lists its current addresses, one per line. An existing cluster can't switch to another etcd.",
		}},
	}
}

// stacked reports whether etcd runs in the instances of the control plane.
func stacked(a renderer.App) bool { return a.Upstreams[etcdUpstream].App == "" }

// Desired implements renderer.Renderer.
func (ControlPlane) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec, err := desired(a, id)
	if !stacked(a) {
		// This key forces a rollout if the user switches to another etcd App. Promote then rejects a candidate that lacks the
		// cluster's data.
		spec.Config["user.kubernetes.etcd"] = a.Upstreams[etcdUpstream].App
	}
	return spec, err
}

// Validate implements renderer.Validator.
func (ControlPlane) Validate(a renderer.App) error {
	switch {
	case a.Known("upstreams") && stacked(a) && a.Replicas > 1 && a.Replicas%2 == 0:
		return renderer.Problem{Path: "replicas", Summary: "Even number of replicas",
			Detail: fmt.Sprintf("etcd tolerates no more failures with %d members than with %d. Set replicas to %[2]d or %d.", a.Replicas, a.Replicas-1, a.Replicas+1)}
	case a.Known("params") && !stacked(a) && len(a.Params.Strings("restart")) == 0:
		return renderer.Problem{Path: "params.restart", Summary: "Missing parameter",
			Detail: `"restart" is required with upstreams.etcd: the API server reads the addresses of etcd only when it starts.`}
	}
	return validateVersion(a)
}

// Reload implements renderer.Reloader.
func (ControlPlane) Reload(ctx context.Context, m renderer.Machine, a renderer.App, instance string, spec renderer.Spec) error {
	if len(a.Upstreams[etcdUpstream].Replicas) == 0 {
		return nil // keep the old etcd addresses: the API server can't start with none
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	if err := writeAddresses(ctx, m, instance, spec); err != nil {
		return err
	}
	result, err := m.Exec(ctx, instance, incus.ExecPost{Command: a.Params.Strings("restart")})
	if err == nil && result.ExitCode != 0 {
		err = fmt.Errorf("exit code %d: %s", result.ExitCode, strings.TrimSpace(string(result.Stderr)+"\n"+string(result.Stdout)))
	}
	if err != nil {
		return fmt.Errorf("could not run params.restart in %s: %w", instance, err)
	}
	return nil
}

// CheckSkew implements renderer.SkewChecker. It also checks Nodes that Terraform doesn't manage.
func (ControlPlane) CheckSkew(ctx context.Context, c renderer.Cluster, _ map[string]string) (version.Compatibility, error) {
	var nodes struct{ Items []node }
	if !c.Forming {
		api := clientFor(c.Prober, others(c)...)
		defer api.close()
		if err := api.get(ctx, "/api/v1/nodes", &nodes); err != nil {
			return version.Compatibility{}, err
		}
	}
	for _, server := range others(c) {
		if v := checkStep(ctx, clientFor(c.Prober, server), c.App); !v.Allowed {
			v.Reason = "API server of " + server.Instance + ": " + v.Reason
			return v, nil
		}
	}
	for _, n := range nodes.Items {
		own := slices.ContainsFunc(c.Peers, func(p renderer.Peer) bool { return nodeName(p.Instance) == n.Metadata.Name })
		if v := version.Skew(c.App.Version, n.Status.NodeInfo.KubeletVersion); !v.Allowed && !own {
			v.Reason = "Node " + n.Metadata.Name + ": " + v.Reason
			return v, nil
		}
	}
	return version.Compatibility{Allowed: true}, nil
}

// checkStep checks whether an API server may change to the App's version, and closes the client. It asks the server for its
// current version. The version recorded on the instance can be wrong, because editing only the App's version argument doesn't
// replace the instance.
func checkStep(ctx context.Context, api *client, a renderer.App) version.Compatibility {
	defer api.close()
	running, _ := api.version(ctx) // a server that is down must not block its own replacement
	return version.CheckStep(version.KubernetesControlPlane, running, a.Version)
}

// Healthy implements renderer.Renderer. It ignores the Node, which is not Ready in a new cluster until a network plugin is installed.
func (ControlPlane) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	api := clientFor(look, t)
	defer api.close()
	running, err := api.version(ctx) // the client connects only if /readyz passes, which includes a read from etcd
	if err != nil {
		return err
	}
	return checkVersion("the API server", running, a.Version)
}
