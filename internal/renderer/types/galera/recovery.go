package galera

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// position is a member's last transaction, as far as it is known at plan time.
type position struct {
	instance, address string
	seqno, rank       int64  // see SEQNO and RANK in member.sh
	unknown           string // why seqno is unknown; empty if it is known
	synced            bool
	blocks            bool // MariaDB can't find the last transaction in this member's data, which keeps all members from bootstrapping
	outside           bool // the instance has not joined, or has left
}

// readPosition reads the files that member.sh keeps on the root disk. Incus 6.0 doesn't mount the volumes of a stopped instance, so
// Galera's own grastate.dat can't be read.
func readPosition(ctx context.Context, m renderer.Machine, p renderer.Peer) position {
	at := position{instance: p.Instance, unknown: "its files could not be read"}
	if _, err := viewOf(ctx, m, p); err == nil {
		at.synced = true
		return at
	}
	list, _, err := m.ReadFile(ctx, p.Instance, membersPath)
	if err != nil {
		return at
	}
	address, _, member := strings.Cut(list, " ")
	at.address, at.outside = address, !member && !p.Active
	text, _, err := m.ReadFile(ctx, p.Instance, positionPath)
	if err != nil {
		return at
	}
	switch _, err := fmt.Sscan(text, &at.seqno, &at.rank); {
	case err == nil:
		at.unknown = ""
	case strings.Contains(text, "unknown"):
		at.blocks = true
	case p.Running:
		at.unknown = "it has not read its data yet"
	default:
		at.unknown = "it did not shut down cleanly"
	}
	return at
}

// Recovery implements renderer.Recoverer. It predicts the result of "decide" in member.sh.
func (Renderer) Recovery(ctx context.Context, c renderer.Cluster) string {
	all := make([]position, len(c.Peers))
	var group sync.WaitGroup
	for n, p := range c.Peers {
		group.Go(func() { all[n] = readPosition(ctx, c.Machine, p) })
	}
	group.Wait()
	slices.SortStableFunc(all, func(a, b position) int {
		return cmp.Or(cmp.Compare(a.unknown, b.unknown), cmp.Compare(b.seqno, a.seqno), cmp.Compare(b.rank, a.rank), cmp.Compare(a.address, b.address))
	})
	var synced, first, blocking []string
	text := "No member is synced. The last transaction of each member is:\n"
	for _, at := range all {
		switch {
		case at.outside:
		case at.synced:
			synced = append(synced, at.instance)
		case at.blocks:
			text += fmt.Sprintf("  - %s: unknown, because MariaDB can't find it in the data\n", at.instance)
			blocking = append(blocking, at.instance)
		case at.unknown != "":
			text += fmt.Sprintf("  - %s: unknown, because %s\n", at.instance, at.unknown)
			first = append(first, at.instance)
		default:
			text += fmt.Sprintf("  - %s: %d\n", at.instance, at.seqno)
			if len(first) == 0 {
				first = append(first, at.instance)
			}
		}
	}
	if len(synced) > 0 {
		return "The cluster still runs on " + strings.Join(synced, ", ") + ". The other members join it during the apply"
	}
	if len(blocking) > 0 {
		return text + "\nThe apply can't recover the cluster, because " + strings.Join(blocking, " or ") + " may have the latest transaction. " +
			"To continue with the data of the other members, delete " + strings.Join(blocking, " and ") + " and apply. The volumes are kept"
	}
	return text + "\nThe apply recovers the cluster in this order:\n" +
		"  1. All stopped instances start, and each reads its last transaction.\n" +
		"  2. The member with the latest transaction starts the cluster: " + strings.Join(first, " or ") + ".\n" +
		"  3. The other members join it.\n\n" +
		"Transactions that existed only on a deleted instance are not recovered"
}
