package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
)

const pause = 500 * time.Millisecond

// final is an error that a retry can't fix.
type final struct{ error }

func (f final) Unwrap() error { return f.error }

// until repeats the act callback until it reports done. Each call gets a fresh view of the cluster, which shows earlier changes
// even if their responses were lost. Errors are retried until the timeout, except those of type final.
func (s *session) until(ctx context.Context, timeout time.Duration, act func(ctx context.Context, v view) (done bool, err error)) error {
	end := time.Now().Add(timeout)
	for {
		v, err := s.view(ctx)
		done := false
		if err == nil {
			done, err = act(ctx, v)
		}
		var over final
		switch {
		case done && err == nil:
			return nil
		case errors.As(err, &over):
			return over.error
		case ctx.Err() != nil:
			return errors.Join(err, ctx.Err())
		case !time.Now().Before(end) && err != nil:
			return fmt.Errorf("%w (tried for %s)", err, timeout)
		case !time.Now().Before(end):
			return fmt.Errorf("etcd accepted the change, but the cluster does not show it after %s: %s", timeout, v.summary())
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// changeMembers asks a healthy voter to change the membership: first the leader, which knows best which members are reachable. Each
// refusal for an unhealthy cluster passes the turn to the next voter, because a member can take a restarted peer for inactive
// indefinitely (https://github.com/etcd-io/etcd/issues/14523).
func (s *session) changeMembers(ctx context.Context, v view, what string, send func(context.Context, *clientv3.Client) error) error {
	var voters []*clientv3.Client
	for _, n := range s.nodes {
		m := v.find(n.Instance)
		switch {
		case n.client == nil || m == nil || m.learner || v.unhealthy(*m) != "":
		case m.id == v.leader:
			voters = slices.Insert(voters, 0, n.client)
		default:
			voters = append(voters, n.client)
		}
	}
	if len(voters) == 0 {
		return fmt.Errorf("no healthy voter is available for the change: %s", v.summary())
	}
	err := change(ctx, what, func(ctx context.Context) error { return send(ctx, voters[s.refused%len(voters)]) })
	if errors.Is(err, rpctypes.ErrUnhealthy) {
		s.refused++
	}
	return err
}

// change sends one request that changes the cluster. Permanent errors have the type final. After any other error, the change
// may still have been applied, so the caller must read the cluster's state again.
func change(ctx context.Context, what string, make func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	err := make(ctx)
	if err == nil {
		return nil
	}
	wrapped := fmt.Errorf("%s: %w", what, describeError(ctx, err, changeTimeout))
	switch codeOf(err) {
	case codes.InvalidArgument, codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
		return final{wrapped}
	}
	return wrapped
}
