//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/template"
)

// joiningPreseed configures a daemon that joins the cluster.
var joiningPreseed = template.Must(template.New("joining").Parse(`
cluster:
  enabled: true
  server_name: {{.Name}}
  server_address: {{.Address}}
  cluster_token: {{.Token}}
  member_config:
  - {entity: storage-pool, name: {{.Pool}}, key: source, value: ""}
{{- if eq .PoolDriver "btrfs"}}
  - {entity: storage-pool, name: {{.Pool}}, key: size, value: {{.PoolSize}}GiB}
{{- end}}
{{- if .Network}}
  - {entity: network, name: {{.Network}}, key: bridge.external_interfaces, value: eth1}
{{- end}}
`))

// Join adds a member to the cluster and returns when it is online. The new member has a storage pool like the others,
// but its only cluster group is `default`.
func (c *Cluster) Join(ctx context.Context, name string) (Member, error) {
	held, err := lock(ctx, c.lab.state.lock(), exclusive)
	if err != nil {
		return Member{}, fmt.Errorf("join %s: %w", name, err)
	}
	defer held.unlock()
	if c.record, err = c.state.readRecord(); err != nil {
		return Member{}, err
	}
	if !validMemberName(name) {
		return Member{}, fmt.Errorf("join %s: invalid name: use at most 20 characters from a-z, 0-9 and -, and don't start with -", name)
	}
	if _, err := c.Member(name); err == nil {
		return Member{}, fmt.Errorf("join %s: it is already a member", name)
	}
	record := MemberRecord{Name: name, Slot: c.freeSlot()}
	c.record.Members = append(c.record.Members, record)
	if err := c.state.writeRecord(c.record); err != nil { // before joining, so that an incomplete member can be removed
		return Member{}, err
	}
	member := newMember(c.state, c.record.Subnet, record)
	if err := c.join(ctx, member); err != nil {
		return Member{}, errors.Join(fmt.Errorf("join %s: %w", name, err), c.deleteMember(context.WithoutCancel(ctx), member))
	}
	return member, nil
}

func (c *Cluster) join(ctx context.Context, member Member) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	if err := member.isolate(ctx); err != nil {
		return err
	}
	if err := member.Server.Start(ctx); err != nil {
		return err
	}
	if err := c.joinDaemon(ctx, member); err != nil {
		return err
	}
	return c.await(ctx)
}

// freeSlot returns the lowest number that no member uses as its slot (see MemberRecord).
func (c *Cluster) freeSlot() int {
	for slot := 1; ; slot++ {
		if !slices.ContainsFunc(c.record.Members, func(member MemberRecord) bool { return member.Slot == slot }) {
			return slot
		}
	}
}

// joinDaemon makes a standalone daemon join the cluster.
func (c *Cluster) joinDaemon(ctx context.Context, member Member) error {
	token, err := c.Incus(ctx, "cluster", "add", member.Name, "--quiet")
	if err != nil {
		return err
	}
	network := clusterNetwork
	if c.Network() == ordinaryBridge { // it has no settings for each member
		network = ""
	}
	var text strings.Builder
	if err := joiningPreseed.Execute(&text, struct {
		Name, Address, Token, Pool, PoolDriver, Network string
		PoolSize                                        int
	}{
		member.Name, member.listen(), strings.TrimSpace(token), poolName, c.record.PoolDriver, network, c.record.PoolSize,
	}); err != nil {
		return fmt.Errorf("build preseed: %w", err)
	}
	_, err = member.Server.runWithInput(ctx, text.String(), "admin", "init", "--preseed")
	return err
}

// Remove removes a member that was added with Join. A healthy member must not have instances or volumes. An unhealthy
// member is removed by force.
func (c *Cluster) Remove(ctx context.Context, name string) error {
	held, err := lock(ctx, c.lab.state.lock(), exclusive)
	if err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	defer held.unlock()
	if err := c.removeMember(ctx, name); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

func (c *Cluster) removeMember(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	var err error
	if c.record, err = c.state.readRecord(); err != nil {
		return err
	}
	member, err := c.Member(name)
	if err != nil {
		return err
	}
	if slices.Contains(FoundingMembers, name) {
		return errors.New("founding members can't be removed")
	}
	arguments := []string{"cluster", "remove", name}
	if member.Condition() != Healthy {
		arguments = append(arguments, "--force", "--yes")
	}
	if _, err := c.Incus(ctx, arguments...); err != nil && !strings.Contains(err.Error(), "not found") {
		return err
	}
	return c.deleteMember(ctx, member)
}

// deleteMember kills a member's processes, deletes its files, and removes it from the record. It doesn't remove the
// member from the cluster in Incus.
func (c *Cluster) deleteMember(ctx context.Context, member Member) error {
	if err := member.remove(ctx); err != nil {
		return err
	}
	c.record.Members = slices.DeleteFunc(c.record.Members, func(record MemberRecord) bool { return record.Name == member.Name })
	return c.state.writeRecord(c.record)
}

// removeAdded removes all members that were added with Join. The caller must have locked the file c.lab.state.lock().
func (c *Cluster) removeAdded(ctx context.Context, log io.Writer) error {
	for _, member := range c.Members() {
		if slices.Contains(FoundingMembers, member.Name) {
			continue
		}
		fmt.Fprintf(log, "removing the added member %s\n", member.Name)
		if err := c.removeMember(ctx, member.Name); err != nil {
			return fmt.Errorf("remove %s: %w", member.Name, err)
		}
	}
	return nil
}
