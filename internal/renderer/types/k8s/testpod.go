package k8s

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// A kubelet reports that its Node is Ready even if runc or the network plugin fails for every pod. So each new worker gets a test pod:
// Join creates it, the health check waits for its address, and Promote or Leave deletes it.

const (
	systemNamespace = "/api/v1/namespaces/kube-system/"
	testPodPrefix   = "homelab-ops-test-"
	// daemonSetsKey is an annotation of the test pod. It lists the DaemonSets that are ready on the Node that the new one replaces.
	daemonSetsKey = "homelab-ops/daemon-sets"
)

// testPod has an image that doesn't exist. A pod gets its address when its sandbox runs, which is before the kubelet looks for the image.
// It has no nodeName, because Kubernetes deletes the pods of a Node that hasn't registered yet.
const testPod = `{"metadata": {"name": %q, "annotations": {%q: %q}}, "spec": {
	"nodeSelector": {"kubernetes.io/hostname": %q}, "tolerations": [{"operator": "Exists"}], "automountServiceAccountToken": false,
	"containers": [{"name": "none", "image": "homelab-ops.invalid/none", "imagePullPolicy": "Never"}]}}`

func testPodName(instance string) string { return testPodPrefix + nodeName(instance) }

// createTestPod replaces the test pod of a candidate. It does nothing if the user's permissions or the cluster's policies forbid the pod.
func (c *client) createTestPod(ctx context.Context, cluster renderer.Cluster) error {
	instance := cluster.Self.Instance
	var daemonSets []string
	for _, old := range cluster.Peers {
		if !old.Active || old.Replica != cluster.Self.Replica {
			continue
		}
		pods, err := c.podsOf(ctx, old.Instance)
		if err != nil {
			return err
		}
		for _, p := range pods {
			if p.daemonSet() != "" && p.ready() {
				daemonSets = append(daemonSets, p.daemonSet())
			}
		}
	}
	if err := c.deleteTestPod(ctx, instance); err != nil {
		return err
	}
	body := fmt.Sprintf(testPod, testPodName(instance), daemonSetsKey, strings.Join(daemonSets, " "), nodeName(instance))
	if err := c.change(ctx, http.MethodPost, systemNamespace+"pods", body); err != nil && !forbidden(err) {
		return fmt.Errorf("could not create the pod kube-system/%s: %w", testPodName(instance), err)
	}
	return nil
}

func (c *client) deleteTestPod(ctx context.Context, instance string) error {
	err := c.change(ctx, http.MethodDelete, systemNamespace+"pods/"+testPodName(instance), `{"gracePeriodSeconds":0}`)
	if err != nil && !forbidden(err) {
		return fmt.Errorf("could not delete the pod kube-system/%s: %w", testPodName(instance), err)
	}
	return nil
}

// checkTestPod returns an error if an instance has a test pod without an address. Otherwise it returns the DaemonSets that the pod names.
func (c *client) checkTestPod(ctx context.Context, instance string) (daemonSets []string, err error) {
	var pods struct{ Items []pod } // the user's kubeconfig needs no permission to get a pod
	err = c.get(ctx, systemNamespace+"pods?fieldSelector=metadata.name%3D"+testPodName(instance), &pods)
	switch {
	case err != nil && !forbidden(err):
		return nil, fmt.Errorf("could not read the pod kube-system/%s: %w", testPodName(instance), err)
	case len(pods.Items) == 0:
		return nil, nil
	case pods.Items[0].Status.PodIP == "":
		why := c.lastWarning(ctx, pods.Items[0])
		return nil, fmt.Errorf("the Node %s is Ready, but has not started the pod kube-system/%s: %s", nodeName(instance), testPodName(instance), why)
	}
	return strings.Fields(pods.Items[0].Metadata.Annotations[daemonSetsKey]), nil
}

// checkDaemonSets returns an error if an instance has a pod of these DaemonSets that is not ready. Without kube-proxy, for example, neither
// the App's endpoint nor the Node's pods would reach a Service.
func (c *client) checkDaemonSets(ctx context.Context, instance string, daemonSets []string) error {
	if len(daemonSets) == 0 {
		return nil
	}
	pods, err := c.podsOf(ctx, instance)
	for _, p := range pods {
		if slices.Contains(daemonSets, p.daemonSet()) && !p.ready() {
			return fmt.Errorf("the DaemonSet %s is ready on the old Node, but not on %s: %s", p.daemonSet(), nodeName(instance), c.lastWarning(ctx, p))
		}
	}
	return err
}

// lastWarning returns what Kubernetes has last reported about a pod.
func (c *client) lastWarning(ctx context.Context, p pod) string {
	var events struct{ Items []struct{ Message string } } // sorted by name, which ends with the time
	err := c.get(ctx, "/api/v1/events?fieldSelector=type%3DWarning,involvedObject.uid%3D"+p.Metadata.UID, &events)
	if err != nil || len(events.Items) == 0 {
		return "Kubernetes reports no cause"
	}
	return events.Items[len(events.Items)-1].Message
}

// forbidden reports whether the API server has refused a request because of a permission or a policy.
func forbidden(err error) bool {
	var failed statusError
	if !errors.As(err, &failed) {
		return false
	}
	return failed.code == http.StatusForbidden || failed.code == http.StatusBadRequest || failed.code == http.StatusUnprocessableEntity
}
