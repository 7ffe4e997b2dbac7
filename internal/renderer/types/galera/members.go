package galera

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// The file at membersPath holds the instance's own address, followed by those of all members. MariaDB doesn't start without
// this list, and bootstraps only if all members that may have the latest data are present.
// An instance is added to its peers' lists before it starts
// MariaDB, and removed after it has stopped MariaDB. This order keeps an interrupted apply from creating a second cluster.

// removed is the content of membersPath after an instance was told to leave.
const removed = "removed\n"

// Join implements renderer.Clustered.
func (Renderer) Join(ctx context.Context, c renderer.Cluster) error {
	if c.Self.Active {
		return nil // a restarted member joins by itself
	}
	if _, err := run(ctx, c.Machine, c.Self.Instance, "", scriptPath, "check"); err != nil {
		return fmt.Errorf("MariaDB can't start: %w", err)
	}
	if err := withholdVote(ctx, c); err != nil {
		return err
	}
	all, err := members(ctx, c, c.Self.Instance)
	if err != nil {
		return err
	}
	if !c.Forming { // in a new cluster, each peer gets its list from its own Join
		err = writeLists(ctx, c.Machine, all, others(c)...)
	} else if !c.DataElsewhere && !c.Restored {
		err = write(ctx, c.Machine, c.Self, newPath, "")
	}
	if err != nil {
		return err
	}
	return writeLists(ctx, c.Machine, all, c.Self)
}

// Leave implements renderer.Clustered.
func (Renderer) Leave(ctx context.Context, c renderer.Cluster) error {
	if c.Forming {
		return nil // keep c.Self listed: its volume may have the latest data, so the peers must wait for its replacement
	}
	if slices.ContainsFunc(c.Peers, func(p renderer.Peer) bool { return p.Instance == c.Self.Instance }) {
		if err := stop(ctx, c); err != nil {
			return err
		}
	}
	c.Peers = others(c)
	return Renderer{}.Recover(ctx, c)
}

// stop stops MariaDB permanently in c.Self. It returns an error unless a majority of the other members is synced.
func stop(ctx context.Context, c renderer.Cluster) error {
	list, _, err := c.Machine.ReadFile(ctx, c.Self.Instance, membersPath)
	if err != nil || list == "" && !c.Self.Active { // a new instance without a member list never started MariaDB, so there is nothing to stop
		return err
	}
	if err := awaitMajority(ctx, c); err != nil {
		return err
	}
	if err := handOverVote(ctx, c); err != nil {
		return err
	}
	if err := write(ctx, c.Machine, c.Self, membersPath, removed); err != nil || !c.Self.Running {
		return err
	}
	// If MariaDB doesn't stop in time, it is killed with its instance.
	_, _ = run(ctx, c.Machine, c.Self.Instance, "", "timeout", "40", "sh", "-c", "while pgrep -x mariadbd; do sleep 0.2; done")
	return ctx.Err()
}

// Recover implements renderer.Recoverer. It rewrites membersPath in all members, so that none waits for a deleted instance
// or an old address.
func (Renderer) Recover(ctx context.Context, c renderer.Cluster) error {
	all, err := members(ctx, c, "")
	if err != nil {
		return err
	}
	if err := writeLists(ctx, c.Machine, all, c.Peers...); err != nil {
		return err
	}
	return grantVotes(ctx, c, c.Peers)
}

// members maps instance names to addresses, for the current members and the instance that is joining.
func members(ctx context.Context, c renderer.Cluster, joining string) (map[string]string, error) {
	all := map[string]string{}
	for _, p := range c.Peers {
		list, _, err := c.Machine.ReadFile(ctx, p.Instance, membersPath)
		if err != nil {
			return nil, fmt.Errorf("could not read the list of members in %s: %w", p.Instance, err)
		}
		address, _, member := strings.Cut(list, " ")
		if !member && !p.Active && !c.Forming && p.Instance != joining {
			continue
		}
		if p.Running || !member {
			if address, err = ipv4(ctx, c.Machine, p); err != nil {
				return nil, fmt.Errorf("could not find the IPv4 address of %s: %w", p.Instance, err)
			}
		}
		all[p.Instance] = address
	}
	return all, nil
}

// ipv4 waits until an instance has an IPv4 address, and returns it. An IPv6 address often appears first.
func ipv4(ctx context.Context, m renderer.Machine, p renderer.Peer) (address string, err error) {
	found := func(addresses []string) bool {
		return slices.ContainsFunc(addresses, func(text string) bool {
			address, _, _ = strings.Cut(text, "/")
			parsed, _ := netip.ParseAddr(address)
			return parsed.Is4()
		})
	}
	if found(p.Addresses) {
		return address, nil
	}
	err = until(ctx, func() error {
		out, err := run(ctx, m, p.Instance, "", "ip", "-4", "-o", "address", "show", "scope", "global")
		if err == nil && !found(strings.Fields(out)) {
			err = errors.New("the instance has no global IPv4 address: use a network with IPv4")
		}
		return err
	})
	return address, err
}

// writeLists writes the list of members to the given instances. It skips instances that are not members.
func writeLists(ctx context.Context, m renderer.Machine, members map[string]string, instances ...renderer.Peer) error {
	list := strings.Join(slices.Sorted(maps.Values(members)), ",")
	var failed []error
	for _, p := range instances {
		if address, member := members[p.Instance]; member {
			failed = append(failed, write(ctx, m, p, membersPath, address+" "+list+"\n"))
		}
	}
	return errors.Join(failed...)
}

// write writes a file. In a running instance, it does so atomically and durably.
func write(ctx context.Context, m renderer.Machine, p renderer.Peer, path, content string) (err error) {
	if p.Running {
		_, err = run(ctx, m, p.Instance, "", "sh", "-c", `printf %s "$2" >"$1.$$" && sync "$1.$$" && mv "$1.$$" "$1" && sync "${1%/*}"`, "sh", path, content)
	} else {
		err = m.PushFile(ctx, p.Instance, renderer.File{Path: path, Content: content})
	}
	if err != nil {
		return fmt.Errorf("could not write %s in %s: %w. Repair this instance, or delete it if the other members are synced", path, p.Instance, err)
	}
	return nil
}

func others(c renderer.Cluster) []renderer.Peer {
	return slices.DeleteFunc(slices.Clone(c.Peers), func(p renderer.Peer) bool { return p.Instance == c.Self.Instance })
}
