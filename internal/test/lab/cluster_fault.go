//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"syscall"
)

// Kill kills the member's daemon. Its instances keep running.
func (c *Cluster) Kill(name string) error {
	return c.onMember(name, func(m Member) error { return m.Server.Kill() })
}

// Freeze suspends the member's daemon, which then accepts connections but doesn't respond. Its instances keep running.
func (c *Cluster) Freeze(name string) error {
	return c.onMember(name, func(m Member) error { return m.Server.Signal(syscall.SIGSTOP) })
}

// Thaw resumes a frozen daemon and returns at once. To wait until the other members see it online, call Start afterwards.
func (c *Cluster) Thaw(name string) error {
	return c.onMember(name, Member.thaw)
}

func (m Member) thaw() error {
	if m.Server.Pid() == 0 {
		return nil
	}
	return m.Server.Signal(syscall.SIGCONT)
}

// Cut disconnects the member from the other members and from this machine. Its instances keep running and stay
// reachable, as does its Unix socket.
func (c *Cluster) Cut(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return ip(ctx, "link", "set", m.trafficLink(), "down") })
}

// Heal reconnects a member after Cut. The other members see it online after some seconds. Use Start to wait for this.
func (c *Cluster) Heal(ctx context.Context, name string) error {
	return c.onMember(name, func(m Member) error { return m.heal(ctx) })
}

func (m Member) heal(ctx context.Context) error {
	return ip(ctx, "link", "set", m.trafficLink(), "up")
}

// Crash kills the member's daemon and all its instances at once, like a power failure. Its disk is kept.
func (c *Cluster) Crash(name string) error {
	return c.onMember(name, Member.killEverything)
}

func (c *Cluster) onMember(name string, do func(Member) error) error {
	member, err := c.Member(name)
	if err != nil {
		return err
	}
	if err := do(member); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// Start ends all faults of the member. It returns when all members see it online and none of its instances has the
// status Error. After Crash, Incus restarts the instances that were running.
func (c *Cluster) Start(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	member, err := c.Member(name)
	if err != nil {
		return err
	}
	if err := member.revive(ctx); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	if err := c.await(ctx); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	return nil
}

func (m Member) revive(ctx context.Context) error {
	if err := errors.Join(m.heal(ctx), m.thaw()); err != nil {
		return err
	}
	return m.Server.Start(ctx)
}
