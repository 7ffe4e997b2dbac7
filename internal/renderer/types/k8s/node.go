package k8s

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// cordonedKey is an annotation that the provider sets when it cordons a Node. The provider uncordons only Nodes with this
// annotation.
const cordonedKey = "homelab-ops/cordoned"

type metadata struct {
	Name, Namespace, UID string
	DeletionTimestamp    string
	Annotations          map[string]string
	OwnerReferences      []struct {
		Kind, Name string
		Controller bool
	}
}

type condition struct{ Type, Status, Message string }

type node struct {
	Metadata metadata
	Spec     struct{ Unschedulable bool }
	Status   struct {
		Conditions      []condition
		NodeInfo        struct{ KubeletVersion string }
		VolumesAttached []struct{ Name string }
	}
}

// readiness returns the condition Ready. Its status is "Unknown" if the kubelet has stopped reporting.
func (n node) readiness() condition {
	for _, c := range n.Status.Conditions {
		if c.Type == "Ready" {
			return c
		}
	}
	return condition{Message: "the kubelet has not reported its status"}
}

func (n node) ready() bool { return n.readiness().Status == "True" }

// nodeName returns the name of an instance's Node: the kubelet uses the host name in lower case.
func nodeName(instance string) string { return strings.ToLower(instance) }

func nodePath(instance string) string { return "/api/v1/nodes/" + nodeName(instance) }

// node returns the Node of an instance. It is empty if the Node doesn't exist.
func (c *client) node(ctx context.Context, instance string) (node, error) {
	var n node
	if err := c.get(ctx, nodePath(instance), &n); err != nil && !errors.Is(err, errNotFound) {
		return n, fmt.Errorf("could not read Node %s: %w", instance, err)
	}
	return n, nil
}

// checkNode returns an error unless the Node of an instance is Ready and runs the wanted version.
func (c *client) checkNode(ctx context.Context, instance, wanted string) error {
	switch n, err := c.node(ctx, instance); {
	case err != nil:
		return err
	case n.Metadata.Name == "":
		return fmt.Errorf("the cluster has no Node %s: the instance must join the cluster with its host name", nodeName(instance))
	case !n.ready():
		return fmt.Errorf("the Node %s is not Ready: %s", n.Metadata.Name, n.readiness().Message)
	default:
		return checkVersion("the kubelet", n.Status.NodeInfo.KubeletVersion, wanted)
	}
}

// checkReplacement returns an error if the Node of an old instance is Ready, but the Node of its replacement is not. The replacement may
// have failed since an earlier apply promoted it.
func (c *client) checkReplacement(ctx context.Context, cluster renderer.Cluster) error {
	self := cluster.Self
	for _, p := range cluster.Peers {
		if !self.Running || !p.Active || p.Replica != self.Replica || p.Generation <= self.Generation {
			continue
		}
		if old, err := c.node(ctx, self.Instance); err != nil || !old.ready() {
			return err
		}
		if err := c.checkNode(ctx, p.Instance, ""); err != nil {
			return fmt.Errorf("the new instance %s can't run pods: %w. Repair or delete that instance", p.Instance, err)
		}
	}
	return nil
}

func (c *client) cordon(ctx context.Context, instance string) error {
	return c.change(ctx, http.MethodPatch, nodePath(instance), `{"metadata":{"annotations":{"`+cordonedKey+`":"true"}},"spec":{"unschedulable":true}}`)
}

func (c *client) uncordon(ctx context.Context, instance string) error {
	n, err := c.node(ctx, instance)
	if err != nil || n.Metadata.Annotations[cordonedKey] == "" {
		return err
	}
	return c.change(ctx, http.MethodPatch, nodePath(instance), `{"metadata":{"annotations":{"`+cordonedKey+`":null}},"spec":{"unschedulable":null}}`)
}

func (c *client) deleteNode(ctx context.Context, instance string) error {
	if err := retry(ctx, changeTimeout, func() error { return c.change(ctx, http.MethodDelete, nodePath(instance), "") }); err != nil {
		return fmt.Errorf("could not delete Node %s: %w", instance, err)
	}
	// Delete the Node's password Secret. k3s and RKE2 keep it if the Node never registered, and then reject the next instance with
	// the same name. Errors are ignored, because the user's kubeconfig may lack permission to delete Secrets.
	for _, distribution := range []string{"k3s", "rke2"} {
		_ = c.change(ctx, http.MethodDelete, "/api/v1/namespaces/kube-system/secrets/"+nodeName(instance)+".node-password."+distribution, "")
	}
	return nil
}

// cleanUpNodes deletes the stale Nodes of a candidate's replica, and uncordons the candidate's own Node.
func (c *client) cleanUpNodes(ctx context.Context, cluster renderer.Cluster) error {
	self := cluster.Self
	// If the replica's previous instance was deleted outside Terraform, its Node may still exist.
	previous := app.WithGeneration(strings.TrimSuffix(self.Instance, app.WithGeneration("", self.Generation)), self.Generation-1)
	if self.Generation > 0 && !slices.ContainsFunc(cluster.Peers, func(p renderer.Peer) bool { return p.Instance == previous }) {
		if err := c.deleteNode(ctx, previous); err != nil {
			return err
		}
	}
	n, err := c.node(ctx, self.Instance)
	if err != nil {
		return err
	}
	if n.readiness().Status == "Unknown" {
		// This Node is left over from a destroyed App. While it exists, k3s rejects a new instance with the same name.
		return c.deleteNode(ctx, self.Instance)
	}
	return c.uncordon(ctx, self.Instance) // an interrupted apply may have begun to remove the instance
}
