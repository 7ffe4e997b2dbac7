//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// MemberStatus is a member's status according to the cluster.
type MemberStatus struct {
	Name    string   `json:"server_name"`
	Status  string   `json:"status"` // "Online", "Offline", "Evacuated"
	Message string   `json:"message"`
	Roles   []string `json:"roles"`
	Groups  []string `json:"groups"`
}

// Statuses returns the status of all members, as the first healthy member reports it.
func (c *Cluster) Statuses(ctx context.Context) ([]MemberStatus, error) {
	member, err := c.healthyMember()
	if err != nil {
		return nil, err
	}
	var statuses []MemberStatus
	return statuses, member.query(ctx, "/1.0/cluster/members?recursion=1", &statuses)
}

// Leader returns the member that leads the cluster's database. If the leader fails, every request waits for some seconds. Tests
// that measure the effect of a failed member should therefore use another member.
func (c *Cluster) Leader(ctx context.Context) (string, error) {
	statuses, err := c.Statuses(ctx)
	if err != nil {
		return "", err
	}
	for _, status := range statuses {
		if slices.Contains(status.Roles, "database-leader") {
			return status.Name, nil
		}
	}
	return "", errors.New("the cluster's database has no leader")
}

// repair ends all faults. It returns when no member is offline or evacuated, and no instance has the status Error.
func (c *Cluster) repair(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	// Start all members in parallel: a daemon becomes ready only when a majority is running.
	group, reviveCtx := errgroup.WithContext(ctx)
	for _, member := range c.Members() {
		group.Go(func() error { return member.revive(reviveCtx) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	if err := c.await(ctx); err != nil {
		return err
	}
	statuses, err := c.Statuses(ctx)
	if err != nil {
		return err
	}
	for _, status := range statuses {
		if status.Status == evacuated {
			if err := c.Restore(ctx, status.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

const (
	online    = "Online"
	evacuated = "Evacuated"
)

// await waits until all healthy members see each other online and none of their instances has the status Error. This takes some time
// after the daemons have become ready. await returns an error immediately if no member is healthy.
func (c *Cluster) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if _, err := c.healthyMember(); err != nil {
		return err
	}
	for {
		disagreement := c.disagreement(ctx)
		if disagreement == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until all members see each other online: %w: %w", ctx.Err(), disagreement)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// disagreement returns an error if a healthy member doesn't see all other healthy members online, or if an instance on a healthy
// member has the status Error.
func (c *Cluster) disagreement(ctx context.Context) error {
	healthy := map[string]bool{}
	for _, member := range c.Members() {
		healthy[member.Name] = member.Condition() == Healthy
	}
	for _, observer := range c.Members() {
		if !healthy[observer.Name] {
			continue
		}
		if err := observer.checkOthers(ctx, healthy); err != nil {
			return fmt.Errorf("seen from %s: %w", observer.Name, err)
		}
	}
	return nil
}

func (m Member) checkOthers(ctx context.Context, healthy map[string]bool) error {
	var statuses []MemberStatus
	if err := m.query(ctx, "/1.0/cluster/members?recursion=1", &statuses); err != nil {
		return err
	}
	count := 0
	for _, status := range statuses {
		if !healthy[status.Name] {
			continue
		}
		if status.Status != online && status.Status != evacuated {
			return fmt.Errorf("%s is %s: %s", status.Name, status.Status, status.Message)
		}
		count++
		// This request is forwarded to the other member. Forwarding may fail for some seconds after the status has become
		// Online.
		var server struct{}
		if err := m.query(ctx, "/1.0?target="+status.Name, &server); err != nil {
			return err
		}
	}
	for _, expected := range healthy {
		if expected {
			count--
		}
	}
	if count != 0 {
		return errors.New("a member is missing from the cluster")
	}
	var instances []struct{ Name, Project, Location, Status string }
	if err := m.query(ctx, "/1.0/instances?recursion=1&all-projects=true", &instances); err != nil {
		return err
	}
	for _, instance := range instances {
		if healthy[instance.Location] && instance.Status == "Error" {
			return fmt.Errorf("instance %s of project %s on %s has the status Error", instance.Name, instance.Project, instance.Location)
		}
	}
	return nil
}

// queryTimeout limits a request to a member. A response takes 30 s while another member is frozen.
const queryTimeout = 45 * time.Second

func (m Member) query(ctx context.Context, path string, into any) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	output, err := m.Server.Run(ctx, "query", path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(output), into); err != nil {
		return fmt.Errorf("read the response to GET %s: %w", path, err)
	}
	return nil
}
