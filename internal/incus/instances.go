package incus

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// GetInstances lists the instances of the client's project. Concurrent callers share the result, see sharedList.
// GetInstances doesn't use the server's filters, since Incus 6.0.4 reads all instances before it filters them.
//
// Instances on offline cluster members only have name, project and location.
func (c *Client) GetInstances(ctx context.Context, filter InstancesFilter) ([]Instance, error) {
	query := url.Values{"recursion": {"2"}}
	if filter.NoState {
		query.Set("recursion", "1")
	}
	return sharedList[Instance](ctx, c, call{path: apiPath("instances"), query: query})
}

// GetInstance returns an instance and its ETag. The instance's State is nil.
func (c *Client) GetInstance(ctx context.Context, name string) (*Instance, string, error) {
	var instance Instance
	etag, err := c.get(ctx, call{path: apiPath("instances", name)}, &instance)
	if err != nil {
		return nil, "", err
	}
	return &instance, etag, nil
}

// GetInstanceFull returns an instance with its state. Concurrent callers share the request, see sharedRead.
func (c *Client) GetInstanceFull(ctx context.Context, name string) (*Instance, error) {
	var instance Instance
	_, err := c.get(ctx, call{path: apiPath("instances", name), query: url.Values{"recursion": {"1"}}, shared: true}, &instance)
	return &instance, err
}

// CreateInstance creates an instance on the cluster member selected with UseTarget, or lets the server choose one. If the name is
// taken, CreateInstance or the operation returns ErrAlreadyExists.
func (c *Client) CreateInstance(ctx context.Context, post InstancesPost) (Operation, error) {
	post.InstancePut = post.filled()
	return c.begin(ctx, call{method: http.MethodPost, path: apiPath("instances"), body: post, target: true})
}

// UpdateInstance replaces the changeable fields of an instance. The update must include the existing volatile.idmap keys, so build it
// with Instance.Put from the result of GetInstance. If etag is set and the instance has changed since it was read, UpdateInstance
// returns ErrPrecondition.
func (c *Client) UpdateInstance(ctx context.Context, name string, put InstancePut, etag string) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodPut, path: apiPath("instances", name), body: put.filled(), etag: etag})
}

// PatchInstance changes the config keys and devices in patch, keeps all others, and waits until the change is complete.
// An empty value removes a config key. A device is replaced as a whole and can't be removed. If etag is set and the
// instance has changed since it was read, PatchInstance returns ErrPrecondition.
//
// Incus 6.0 clears the description if the patch has none. So if Description is nil, PatchInstance reads it first.
func (c *Client) PatchInstance(ctx context.Context, name string, patch InstancePatch, etag string) error {
	if patch.Description == nil {
		instance, _, err := c.GetInstance(ctx, name)
		if err != nil {
			return err
		}
		patch.Description = &instance.Description
	}
	return c.write(ctx, call{method: http.MethodPatch, path: apiPath("instances", name), body: patch, etag: etag})
}

// RenameInstance renames a stopped instance.
func (c *Client) RenameInstance(ctx context.Context, name, newName string) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodPost, path: apiPath("instances", name), body: map[string]string{"name": newName}})
}

// DeleteInstance deletes a stopped instance. The server refuses to delete a running one.
func (c *Client) DeleteInstance(ctx context.Context, name string) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodDelete, path: apiPath("instances", name)})
}

// GetInstanceState reads the current state of an instance.
func (c *Client) GetInstanceState(ctx context.Context, name string) (*InstanceState, error) {
	var state InstanceState
	if _, err := c.get(ctx, call{path: apiPath("instances", name, "state")}, &state); err != nil {
		return nil, err
	}
	return &state, nil
}

// InstanceHasProcess reports whether any process of an instance is left. Incus shows a container as running until it has cleaned up after its
// last process, and meanwhile fails to read the state.
func (c *Client) InstanceHasProcess(ctx context.Context, name string) (bool, error) {
	state, err := c.GetInstanceState(ctx, name)
	var failure *Error
	switch {
	case errors.As(err, &failure) && strings.HasPrefix(failure.Message, "Invalid PID"):
		return false, nil
	case err != nil:
		return false, err
	}
	return state.Pid > 0 || state.Status == StatusError, nil
}

// UpdateInstanceState starts, stops, restarts, freezes or unfreezes an instance.
func (c *Client) UpdateInstanceState(ctx context.Context, name string, put InstanceStatePut) (Operation, error) {
	return c.begin(ctx, call{method: http.MethodPut, path: apiPath("instances", name, "state"), body: put})
}

// begin is like start, but returns the Operation interface. On error, it returns a nil interface rather than a typed nil.
func (c *Client) begin(ctx context.Context, k call) (Operation, error) {
	op, err := c.start(ctx, k)
	if err != nil {
		return nil, err
	}
	return op, nil
}

// filled replaces nil maps with empty maps. JSON would otherwise contain null.
func (p InstancePut) filled() InstancePut {
	if p.Config == nil {
		p.Config = map[string]string{}
	}
	if p.Devices == nil {
		p.Devices = map[string]map[string]string{}
	}
	return p
}

// maxConsole is the maximum size of a console's output. GetInstanceConsole returns an error if there is more.
const maxConsole = 1 << 20

// GetInstanceConsole returns what an instance has written to its console since it was last started. For an OCI container, that is
// the output of the entrypoint.
func (c *Client) GetInstanceConsole(ctx context.Context, name string) (string, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("instances", name, "console"), stream: true, limit: maxConsole})
	if err != nil {
		return "", err
	}
	return string(got.raw), nil
}
