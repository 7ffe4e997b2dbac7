package k8s

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Worker implements the App type "k8s-worker".
type Worker struct{}

var (
	_ renderer.Clustered   = Worker{}
	_ renderer.SkewChecker = Worker{}
	_ renderer.Validator   = Worker{}
)

const (
	controlPlaneUpstream = "control_plane"
	kubeconfigSecret     = "kubeconfig"
)

// Type implements renderer.Renderer.
func (Worker) Type() renderer.Type {
	return renderer.Type{
		Name: "k8s-worker", Versions: version.KubernetesWorker,
		Image: "Each instance must join the cluster by itself, with its host name as the name of its Node: " +
			"use a k3s agent, an RKE2 agent or `kubeadm join`.\n\n" + testedWith,
		Description: "Worker nodes of a Kubernetes cluster. The provider needs access to the cluster's API to check and drain Nodes: set `upstreams.control_plane` or `secrets_wo.kubeconfig`.\n\n" +
			"An instance is healthy when its Node is Ready and reports the configured `version`. " +
			"The plan refuses workers that would be newer than the control plane, or more than three minor releases older.\n\n" +
			"A Node can be Ready although it can't run pods. So before any pod is evicted, a new instance must start a test pod in `kube-system`, " +
			"which pulls no image and shows `ErrImageNeverPull`. Each DaemonSet that is ready on the old Node must also be ready on the new one.\n\n" +
			"The provider drains the old Node like `kubectl drain --ignore-daemonsets --delete-emptydir-data`, and then deletes it. " +
			"A pod without a controller is never evicted. If pods remain after `drain.timeout`, both instances keep running, and the error names the pods. " +
			"A pod that tolerates the taint `node.kubernetes.io/unschedulable` can land on the old Node again, and then stops with it.\n\n" +
			"If `endpoint` forwards directly to a `nodePort`, the provider can't see or close its connections. They hang when the old instance is deleted. " +
			"Put a proxy on each node in between, as [the example with kubeadm](" + kubeadmExample + ") does.\n\n" +
			localData + "\n\n" +
			"Destroying the App neither drains nor deletes its Nodes. If the cluster stays in use, run `kubectl drain` before and `kubectl delete node` afterwards. " +
			"An old Node stays Ready for about a minute, so a new instance with the same name can pass its health check without having joined. " +
			"Therefore, delete the old Nodes before you create the App again, and avoid `terraform apply -replace`.",
		Class:  app.ScaleOut,
		Params: []renderer.Param{drainParam},
		Upstreams: []renderer.UpstreamSpec{{
			Name: controlPlaneUpstream, Types: []string{"k8s-control-plane"},
			Description: "App that runs the control plane. If this is set, one apply can upgrade the control plane and the workers. The file `" + folder + controlPlaneUpstream + "` lists the control plane's current addresses, one per line.",
		}},
		Secrets: []renderer.SecretSpec{{
			Name: kubeconfigSecret, Check: func(text string) error { _, err := parseKubeconfig(text); return err },
			Description: "Content of the kubeconfig that the provider uses to check and drain Nodes. Set it if you do not set `upstreams.control_plane`. It is not copied to the instances. The machine that runs Terraform must be able to reach the API server. " +
				"The kubeconfig's user needs `get`, `patch` and `delete` on `nodes`, `list` and `delete` on `pods`, and `create` on `pods/eviction`. " +
				"For the checks of a new Node, it also needs `create` on `pods` in `kube-system`, and `list` on `events`.",
		}},
	}
}

// Desired implements renderer.Renderer.
func (Worker) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) { return desired(a, id) }

// Validate implements renderer.Validator.
func (Worker) Validate(a renderer.App) error { return validateVersion(a) }

// Reload implements renderer.Reloader.
func (Worker) Reload(ctx context.Context, m renderer.Machine, _ renderer.App, instance string, spec renderer.Spec) error {
	return writeAddresses(ctx, m, instance, spec)
}

func (Worker) client(a renderer.App, look renderer.Prober) *client {
	c := &client{look: look, kubeconfig: a.Secrets[kubeconfigSecret]}
	for _, r := range a.Upstreams[controlPlaneUpstream].Replicas {
		c.servers = append(c.servers, renderer.Target{Instance: r.Instance, Addresses: []string{r.Address}})
	}
	return c
}

// CheckSkew implements renderer.SkewChecker. It queries all ready API servers, because their versions can differ after a failed
// upgrade.
func (w Worker) CheckSkew(ctx context.Context, c renderer.Cluster, planned map[string]string) (version.Compatibility, error) {
	upstream, hasUpstream := c.App.Upstreams[controlPlaneUpstream]
	if v, ok := planned[upstream.App]; ok {
		return version.Skew(v, c.App.Version), nil
	}
	api := w.client(c.App, c.Prober)
	defer api.close()
	if !hasUpstream && api.kubeconfig == "" {
		return version.Compatibility{}, errors.New("no Kubernetes cluster is configured: set the upstream control_plane or the secret kubeconfig")
	}
	running, err := api.version(ctx)
	verdict := version.Skew(running, c.App.Version)
	for _, server := range api.servers {
		one := clientFor(c.Prober, server)
		if running, err := one.version(ctx); err == nil && verdict.Allowed {
			verdict = version.Skew(running, c.App.Version)
		}
		one.close()
	}
	return verdict, err
}

// Healthy implements renderer.Renderer.
func (w Worker) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
	if a.Health != nil {
		return a.Health.Probe(ctx, look, t)
	}
	api := w.client(a, look)
	defer api.close()
	return api.checkWorker(ctx, t.Instance, a.Version)
}

// checkWorker returns an error unless an instance can run pods.
func (c *client) checkWorker(ctx context.Context, instance, wanted string) error {
	if err := c.checkNode(ctx, instance, wanted); err != nil {
		return err
	}
	daemonSets, err := c.checkTestPod(ctx, instance)
	if err != nil {
		return err
	}
	return c.checkDaemonSets(ctx, instance, daemonSets)
}

// Promote implements renderer.Renderer. It requires a Node that can run pods, even if the user has replaced the health check.
func (w Worker) Promote(ctx context.Context, h renderer.Handover) error {
	if _, ok := candidateOf(h); !ok {
		return nil
	}
	api := w.client(h.App, h.Look)
	defer api.close()
	return retry(ctx, promoteTimeout, func() error {
		if err := api.checkNode(ctx, h.Green.Instance, h.App.Version); err != nil {
			return err
		}
		if _, err := api.checkTestPod(ctx, h.Green.Instance); err != nil {
			return err
		}
		return api.deleteTestPod(ctx, h.Green.Instance)
	})
}

// Preflight implements renderer.Clustered. Workers have no quorum.
func (Worker) Preflight(context.Context, renderer.Cluster, renderer.ClusterStep) error { return nil }

// Join implements renderer.Clustered.
func (w Worker) Join(ctx context.Context, c renderer.Cluster) error {
	if c.Self.Active {
		return nil
	}
	api := w.client(c.App, c.Prober)
	defer api.close()
	return retry(ctx, changeTimeout, func() error {
		if err := api.cleanUpNodes(ctx, c); err != nil {
			return err
		}
		return api.createTestPod(ctx, c)
	})
}

// Leave implements renderer.Clustered.
func (w Worker) Leave(ctx context.Context, c renderer.Cluster) error {
	api := w.client(c.App, c.Prober)
	defer api.close()
	if err := retry(ctx, changeTimeout, func() error { return api.checkReplacement(ctx, c) }); err != nil {
		return errors.Join(err, api.uncordon(ctx, c.Self.Instance))
	}
	if err := retry(ctx, changeTimeout, func() error { return api.deleteTestPod(ctx, c.Self.Instance) }); err != nil {
		return err
	}
	if err := api.drain(ctx, c); err != nil {
		return err
	}
	return api.deleteNode(ctx, c.Self.Instance)
}

// Order implements renderer.Clustered.
func (Worker) Order(_ context.Context, _ renderer.Cluster, keys []string) ([]string, error) {
	return keys, nil
}

// ReplicatedFolders implements renderer.Clustered.
func (Worker) ReplicatedFolders(renderer.App) []string { return nodeFolders }

// nodeFolders has the state of a Kubernetes node, which a new node builds up again.
var nodeFolders = []string{"/var/lib/containerd", "/var/lib/etcd", "/var/lib/kubelet", "/var/lib/rancher"}
