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

// This file verifies that a new worker can really run pods. A kubelet reports its Node as Ready even if runc or the network plugin fails for every pod. So
// each new worker gets a test pod: Join creates the pod, the health check waits for it to get an IP address, and Promote or Leave deletes it.

const (
	systemNamespace = "/api/v1/namespaces/kube-system/"
	testPodPrefix   = "homelab-ops-test-"
	// daemonSetsKey is an annotation on the test pod. It lists the DaemonSets that were ready on the old Node, and so must become ready on the new Node.
	daemonSetsKey = "homelab-ops/daemon-sets"
)

// testPodManifest uses an image that doesn't exist. That is enough, because a pod gets its address when its sandbox starts, before the kubelet looks for
// the image. The pod has a nodeSelector instead of a nodeName, because Kubernetes deletes pods that are bound to a Node that hasn't registered yet.
const testPodManifest = `{"metadata": {"name": %q, "annotations": {%q: %q}}, "spec": {
	"nodeSelector": {"kubernetes.io/hostname": %q}, "tolerations": [{"operator": "Exists"}], "automountServiceAccountToken": false,
	"containers": [{"name": "none", "image": "homelab-ops.invalid/none", "imagePullPolicy": "Never"}]}}`

func testPodName(instance string) string { return testPodPrefix + nodeName(instance) }

// createTestPod creates the test pod for the new instance cluster.Self, and replaces any earlier test pod. It does nothing if the user's permissions or
// the cluster's policies forbid the pod.
func (c *client) createTestPod(ctx context.Context, cluster renderer.Cluster) error {
	instance := cluster.Self.Instance
	var daemonSets []string
	for _, old := range cluster.Peers {
		if isBeingReplaced := old.Active && old.Replica == cluster.Self.Replica; !isBeingReplaced {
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
	body := fmt.Sprintf(testPodManifest, testPodName(instance), daemonSetsKey, strings.Join(daemonSets, " "), nodeName(instance))
	if err := c.change(ctx, http.MethodPost, systemNamespace+"pods", body); err != nil && !isForbidden(err) {
		return fmt.Errorf("could not create the pod kube-system/%s: %w", testPodName(instance), err)
	}
	return nil
}

func (c *client) deleteTestPod(ctx context.Context, instance string) error {
	err := c.change(ctx, http.MethodDelete, systemNamespace+"pods/"+testPodName(instance), `{"gracePeriodSeconds":0}`)
	if err != nil && !isForbidden(err) {
		return fmt.Errorf("could not delete the pod kube-system/%s: %w", testPodName(instance), err)
	}
	return nil
}

// checkTestPod returns an error if the instance's test pod has no address yet. Otherwise, it returns the DaemonSets in the pod's annotation. An instance
// without a test pod passes.
func (c *client) checkTestPod(ctx context.Context, instance string) (daemonSets []string, err error) {
	var pods struct{ Items []pod } // list instead of get, so that the user's kubeconfig needs no permission to get pods
	err = c.get(ctx, systemNamespace+"pods?fieldSelector=metadata.name%3D"+testPodName(instance), &pods)
	switch {
	case err != nil && !isForbidden(err):
		return nil, fmt.Errorf("could not read the pod kube-system/%s: %w", testPodName(instance), err)
	case len(pods.Items) == 0:
		return nil, nil
	case pods.Items[0].Status.PodIP == "":
		why := c.lastWarning(ctx, pods.Items[0])
		return nil, fmt.Errorf("the Node %s is Ready, but has not started the pod kube-system/%s: %s", nodeName(instance), testPodName(instance), why)
	}
	return strings.Fields(pods.Items[0].Metadata.Annotations[daemonSetsKey]), nil
}

// checkDaemonSets returns an error if a pod of one of these DaemonSets is not ready on the instance. Without kube-proxy, for example, neither the App's
// endpoint nor the Node's pods could reach a Service.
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

// lastWarning returns the message of the most recent Warning event for a pod.
func (c *client) lastWarning(ctx context.Context, p pod) string {
	var events struct{ Items []struct{ Message string } } // sorted by event name, which ends with a timestamp
	err := c.get(ctx, "/api/v1/events?fieldSelector=type%3DWarning,involvedObject.uid%3D"+p.Metadata.UID, &events)
	if err != nil || len(events.Items) == 0 {
		return "Kubernetes reports no cause"
	}
	return events.Items[len(events.Items)-1].Message
}

// isForbidden reports whether the API server has rejected a request because of a missing permission or an admission policy.
func isForbidden(err error) bool {
	var failed statusError
	if !errors.As(err, &failed) {
		return false
	}
	return failed.code == http.StatusForbidden || failed.code == http.StatusBadRequest || failed.code == http.StatusUnprocessableEntity
}
