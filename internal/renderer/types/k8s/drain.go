package k8s

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

var drainParam = renderer.Param{
	Name: "drain", Kind: renderer.Object, Default: map[string]any{},
	Description: "How to evict the pods of an old instance. Changing this does not replace instances.",
	Fields: []renderer.Param{
		{Name: "timeout", Kind: renderer.Duration, Default: "5m", Description: "Timeout for draining one Node."},
		{Name: "grace", Kind: renderer.Duration, Description: "Time for each pod to shut down. Defaults to the pod's `terminationGracePeriodSeconds`."},
		{Name: "force", Kind: renderer.Bool, Default: false, Description: "Whether to delete the pods that remain after `timeout`, even if that violates a disruption budget or a pod has no controller. " +
			"The provider waits up to `timeout` again for them to shut down."},
	},
}

var errTerminating = errors.New("still terminating")

type pod struct {
	Metadata metadata
	Spec     struct{ Tolerations []toleration }
	Status   struct {
		Phase, PodIP string
		Conditions   []condition
	}
}

type toleration struct{ Key, Effect string }

func (t toleration) ignoresCordon() bool {
	return (t.Key == "" || t.Key == "node.kubernetes.io/unschedulable") && (t.Effect == "" || t.Effect == "NoSchedule")
}

// controller returns the kind of the pod's controller; empty if it has none.
func (p pod) controller() string {
	for _, owner := range p.Metadata.OwnerReferences {
		if owner.Controller {
			return owner.Kind
		}
	}
	return ""
}

// daemonSet returns the pod's DaemonSet as NAMESPACE/NAME; empty if it has none.
func (p pod) daemonSet() string {
	for _, owner := range p.Metadata.OwnerReferences {
		if owner.Kind == "DaemonSet" {
			return p.Metadata.Namespace + "/" + owner.Name
		}
	}
	return ""
}

func (p pod) ready() bool {
	return slices.ContainsFunc(p.Status.Conditions, func(c condition) bool { return c.Type == "Ready" && c.Status == "True" })
}

func (c *client) podsOf(ctx context.Context, instance string) ([]pod, error) {
	var pods struct{ Items []pod }
	if err := c.get(ctx, "/api/v1/pods?fieldSelector=spec.nodeName%3D"+nodeName(instance), &pods); err != nil {
		return nil, fmt.Errorf("could not list the pods: %w", err)
	}
	return pods.Items, nil
}

// stays reports whether a drain ignores the pod: it belongs to a DaemonSet, is a static pod, or has finished.
func (p pod) stays() bool {
	_, static := p.Metadata.Annotations["kubernetes.io/config.mirror"]
	return static || p.controller() == "DaemonSet" || p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed"
}

// remaining lists the pods that are still on a Node, keyed by the reason why they remain.
type remaining map[string][]string

func (r remaining) Error() string {
	text := "these pods remain:"
	for _, why := range slices.Sorted(maps.Keys(r)) {
		text += fmt.Sprintf("\n- %s: %s", strings.Join(r[why], ", "), why)
	}
	return text
}

// drain cordons the Node of an instance and waits until its pods are gone. If that fails, it uncordons the Node.
func (c *client) drain(ctx context.Context, cluster renderer.Cluster) error {
	if !cluster.Self.Running {
		return nil // no drain needed: the pods are deleted along with the Node
	}
	instance, settings := cluster.Self.Instance, cluster.App.Params.Object(drainParam.Name)
	timeout := settings.Duration("timeout")
	original := map[string]bool{}
	err := retry(ctx, timeout, func() error { return c.evictAll(ctx, instance, settings, original, false) })
	var left remaining
	if settings.Bool("force") && errors.As(err, &left) {
		err = retry(ctx, timeout, func() error { return c.evictAll(ctx, instance, settings, original, true) })
		if errors.As(err, &left) && len(left) == 1 && left[errTerminating.Error()] != nil && ctx.Err() == nil {
			return nil
		}
	}
	if err == nil {
		c.awaitDetach(ctx, instance)
		return nil
	}
	now := fmt.Sprintf("The provider has undone its cordon, and %s keeps running", instance)
	ctx = context.WithoutCancel(ctx)
	if failed := retry(ctx, changeTimeout, func() error { return c.uncordon(ctx, instance) }); failed != nil {
		now = fmt.Sprintf("The Node may still be cordoned (%s): run `kubectl uncordon %s`", failed, nodeName(instance))
	}
	if errors.As(err, &left) {
		now += ". Change the disruption budgets or delete the pods, or set params.drain.timeout or params.drain.force"
	}
	return fmt.Errorf("its Node was not drained within %s: %w\n%s", settings.String("timeout"), err, now)
}

// awaitDetach gives Kubernetes time to detach the volumes of evicted pods. If the Node is deleted first, other Nodes can't attach them
// for six minutes. A timeout is not an error, because pods of DaemonSets keep their volumes.
func (c *client) awaitDetach(ctx context.Context, instance string) {
	_ = retry(ctx, detachTimeout, func() error {
		n, err := c.node(ctx, instance)
		if len(n.Status.VolumesAttached) > 0 && n.ready() {
			return errors.New("volumes are still attached")
		}
		return err
	})
}

// evictAll cordons a Node and tries once to evict each of its pods. It returns nil if the pods are gone. The first call
// fills the map "original" with the pods' UIDs, so that later calls can recognize new pods.
func (c *client) evictAll(ctx context.Context, instance string, settings renderer.Params, original map[string]bool, force bool) error {
	n, err := c.node(ctx, instance)
	if err != nil || n.Metadata.Name == "" {
		return err
	}
	if !n.Spec.Unschedulable {
		if err := c.cordon(ctx, instance); err != nil {
			return fmt.Errorf("could not cordon the Node: %w", err)
		}
	}
	pods, err := c.podsOf(ctx, instance)
	if err != nil {
		return err
	}
	if len(original) == 0 {
		for _, p := range pods {
			original[p.Metadata.UID] = true
		}
	}
	left := remaining{}
	for _, p := range pods {
		if !original[p.Metadata.UID] && slices.ContainsFunc(p.Spec.Tolerations, toleration.ignoresCordon) {
			continue // a pod that tolerates the cordon could come back after every eviction; kubectl ignores it too
		}
		// Without a kubelet, a pod remains Terminating forever.
		if p.stays() || p.Metadata.DeletionTimestamp != "" && n.readiness().Status == "Unknown" {
			continue
		}
		why := c.evict(ctx, p, settings, force)
		if why == nil {
			why = errTerminating
		}
		left[why.Error()] = append(left[why.Error()], p.Metadata.Namespace+"/"+p.Metadata.Name)
	}
	if len(left) > 0 {
		return left
	}
	return nil
}

// evict makes a pod terminate. If a disruption budget forbids that, the API server's error names the budget.
func (c *client) evict(ctx context.Context, p pod, settings renderer.Params, force bool) error {
	path := "/api/v1/namespaces/" + p.Metadata.Namespace + "/pods/" + p.Metadata.Name
	options := fmt.Sprintf(`"preconditions":{"uid":%q}`, p.Metadata.UID) // a StatefulSet may have recreated the pod under the same name on another Node
	if settings.Has("grace") {
		// Use at least 1 second. With 0, the API server would delete the pod while its containers still run.
		options += fmt.Sprintf(`,"gracePeriodSeconds":%d`, max(1, int(settings.Duration("grace").Seconds())))
	}
	switch {
	case p.Metadata.DeletionTimestamp != "":
		return nil
	case force:
		return c.change(ctx, http.MethodDelete, path, "{"+options+"}")
	case p.controller() == "":
		return errors.New("no controller manages this pod, so the provider does not evict it")
	}
	return c.change(ctx, http.MethodPost, path+"/eviction",
		fmt.Sprintf(`{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":%q},"deleteOptions":{%s}}`, p.Metadata.Name, options))
}
