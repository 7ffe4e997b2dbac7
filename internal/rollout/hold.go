package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A rollback that restores data would remove what clients have written. So the instances of such an update hold back their clients until it is final
// (launcher.Hold). This file sets and removes the tag that makes them do so. hold_rules.go decides on its value.
//
// A new instance is created with the tag. A "kept" instance, which the update doesn't replace, gets the tag before the restore point is taken.

// holder holds back the clients of an App, and lets them in.
type holder struct{ *run }

func holderOf(r *run) holder { return holder{r} }

const (
	holdTimeout  = 20 * time.Second // how long a running instance may take to confirm its hold
	holdInterval = 50 * time.Millisecond
)

// isInJointRollout reports whether the App is updated together with the others of its group. r.plan.Joint tells that only if the App gets new instances.
func (r *run) isInJointRollout() bool { return r.group.isJoint() && !r.want.StartsFirst() }

// restoresData reports whether a rollback of the replica would restore data that clients can write.
func (r *run) restoresData(rep *replica) bool {
	if !r.isInJointRollout() {
		return rep.Steps.Has(plan.SnapshotOld) && rep.Current != nil && len(rep.Current.Mounts) > 0
	}
	return !r.want.LeavesData() && slices.ContainsFunc(r.group.runs, func(other *run) bool {
		return len(other.want.App.Volumes)+len(other.want.App.Owned()) > 0 || other.want.RootDisk == plan.ResetDisk
	})
}

// canHold reports whether the instance that a replica has after the update can obey launcher.HoldKey.
func (h holder) canHold(rep *replica) bool {
	hasWatcher := rep.Current != nil && rep.Current.Watched
	if rep.Creates() {
		hasWatcher = h.containers.HasWatcher(rep.want.Spec)
	}
	return hasWatcher && container.AllowsHold(h.site, rep.want.Spec)
}

// holdFactsOf collects what decideHold needs to know about a replica.
func (h holder) holdFactsOf(rep *replica) holdFacts {
	isChanged := h.plan.Has(plan.Create, plan.Replace)
	hasPage := slices.ContainsFunc(rep.next.BaselinePages, page.Page.IsAvailable)
	return holdFacts{
		RestoresData: h.restoresData(rep), IsEarly: h.want.LetsClientsInEarly(), StaysOpen: h.staysOpen,
		MayBeTunnel: h.want.Role == plan.Tunnel || (h.want.Role == plan.Unreached && !isChanged && !hasPage),
		HasVolumes:  len(h.want.App.Volumes) > 0, HasPorts: len(h.want.App.Ports) > 0 && h.want.App.IsService(),
	}
}

// holdOf returns the hold of the instance that a replica has after the update, without its Admits.
func (h holder) holdOf(rep *replica) launcher.Hold {
	takesPart := rep.Creates() || (h.isInJointRollout() && rep.Current != nil && rep.Action != plan.Remove && rep.Action != plan.Skip && !h.want.Stopped)
	usesOtherNamespace := h.want.App.Container.Options.Network.JoinedInstance != "" // the filter of that namespace covers the instance
	if !takesPart || usesOtherNamespace || !h.canHold(rep) || (!h.isInJointRollout() && !h.restoresData(rep)) {
		return launcher.Hold{}
	}

	hold := decideHold(h.holdFactsOf(rep))
	hold.IsInsider = hold.IsInsider && slices.ContainsFunc(h.group.runs, func(other *run) bool { return !other.want.LetsClientsInEarly() })
	hold.AdmitsEarly = hold.Blocks && slices.ContainsFunc(h.group.runs, func(other *run) bool { return other.want.LetsClientsInEarly() })
	hold.Wait = h.want.Rollout.ClientWait
	return hold
}

// holdTag returns the value of launcher.HoldKey for a replica, and records that the replica has to be released.
func (h holder) holdTag(rep *replica) string {
	hold := h.holdOf(rep)
	if hold.Blocks {
		hold.Admits = h.admittedSenders(rep)
		hold.AnswersProxies = slices.ContainsFunc(h.seen.Project.Instances, runsCaddy)
	}
	rep.isHeld = hold.Text() != ""
	return hold.Text()
}

func runsCaddy(raw incus.Instance) bool {
	image := app.UnpackImageConfig(raw.Config[app.KeyImageConfig])
	return image != nil && slices.ContainsFunc(slices.Concat(image.Entrypoint, image.Command), func(word string) bool { return path.Base(word) == "caddy" })
}

// admittedSenders returns the senders that have to reach a replica although they are no insiders.
func (h holder) admittedSenders(rep *replica) (all []netip.Prefix) {
	if !h.restoresData(rep) { // only the published ports wait for the health gate, so that their clients see no errors
		own, _ := netip.ParsePrefix(h.site.NetworkDetails.Config["ipv4.address"])
		return slices.DeleteFunc([]netip.Prefix{app.BridgeRange, own.Masked()}, func(p netip.Prefix) bool { return !p.IsValid() })
	}

	for _, other := range h.group.runs {
		for _, peer := range other.replicas {
			// If the replicas of an App are replaced one by one, the others keep serving, and may form a cluster with the new instance.
			isSibling := !h.isInJointRollout() && peer != rep
			ofPeer := holderOf(other)
			isUnmarkedInsider := !ofPeer.canHold(peer) && !ofPeer.holdFactsOf(peer).isOutsider()
			if address := ofPeer.addressOf(peer); address.Is4() && (isSibling || isUnmarkedInsider) {
				all = append(all, netip.PrefixFrom(address, address.BitLen()))
			}
		}
	}
	return all
}

// addressOf returns the address that a replica has after the update, or the zero value if it isn't known.
func (h holder) addressOf(rep *replica) netip.Addr {
	var leased netip.Addr
	if i := cmp.Or(rep.next.Seen, rep.Current); i != nil {
		leased, _ = netip.ParseAddr(i.IPv4)
	}
	return cmp.Or(rep.spot.Address, inventory.FixedAddress(h.want.App.Devices), leased)
}

// blocksNeighbours reports whether the App holds back more than the clients of its published ports.
func (h holder) blocksNeighbours() bool {
	return slices.ContainsFunc(h.replicas, func(rep *replica) bool { return h.restoresData(rep) && h.holdOf(rep).Blocks })
}

// isHeldOut reports whether a replica's kept instance can't reach the other instances until clients are let in. Its checks have to wait until then.
func (h holder) isHeldOut(rep *replica) bool {
	blocks := func(other *run) bool { return holderOf(other).blocksNeighbours() }
	return !rep.Creates() && h.holdFactsOf(rep).isOutsider() && slices.ContainsFunc(h.group.runs, blocks)
}

// decideWhoKeepsRunning makes an App stop for the update if it should keep running, but can't hold back its clients while it does.
func decideWhoKeepsRunning(r *run, _ context.Context) error {
	for _, rep := range r.replicas {
		if rep.Creates() || rep.Current == nil || !r.keepsRunning || r.staysOpen {
			continue
		}
		needsNewLauncher := holderOf(r).holdOf(rep).Text() != "" && container.HasOutdatedLauncher(rep.Current.Config)
		hasOpenConnections := !holderOf(r).canHold(rep) && len(r.want.App.Ports) > 0 && r.want.ProtectsWrites()
		r.keepsRunning = !needsNewLauncher && !hasOpenConnections
	}
	return nil
}

// holdKept makes the App's kept instances hold back their clients. It returns when that is in effect.
func (h holder) holdKept(ctx context.Context) error {
	for _, rep := range h.replicas {
		if rep.Creates() || h.holdTag(rep) == "" {
			continue
		}
		if err := retry.WhileTemporary(ctx, h.Clock, func() error { return h.hold(ctx, rep.Current, h.holdTag(rep)) }); err != nil {
			return failedTo("hold back the clients of "+rep.Current.Name, err)
		}
	}
	return nil
}

func (h holder) hold(ctx context.Context, i *inventory.Instance, tag string) error {
	config := map[string]string{}
	if container.HasOutdatedLauncher(i.Config) { // decideWhoKeepsRunning has made sure that the instance is stopped
		raw, _, err := h.Incus.GetInstance(ctx, i.Name)
		if err != nil {
			return err
		}
		program, settings := container.CurrentLauncher(raw)
		if err := h.instances.PushFile(ctx, i.Name, program); err != nil {
			return fmt.Errorf("could not update its launcher: %w", err)
		}
		config = settings
	}
	config[launcher.HoldKey] = tag
	if err := h.instances.Tag(ctx, i.Name, i.Description, config); err != nil || !i.Running() {
		return err
	}

	for end := h.Clock.Now().Add(holdTimeout); ; {
		inEffect, _, err := h.instances.ReadFile(ctx, i.Name, launcher.HoldFile)
		if err != nil || inEffect == tag {
			return err
		}
		if h.Clock.Now().After(end) {
			return errors.New("its launcher doesn't respond. Restart the instance, and apply again")
		}
		if err := h.Clock.Sleep(ctx, holdInterval); err != nil {
			return retry.ExplainCancel(err)
		}
	}
}

// release lets the clients of a replica in.
func (h holder) release(ctx context.Context, rep *replica) error {
	if !rep.isHeld {
		return nil
	}

	name, description := rep.next.Name, rep.want.Spec.InPlace.Description
	if !rep.Creates() && rep.next.Seen == nil { // no step has changed the kept instance
		name, description = rep.Current.Name, rep.Current.Description
	}
	if err := h.removeHold(ctx, name, description); err != nil {
		return err
	}
	rep.isHeld = false
	return nil
}

func (h holder) removeHold(ctx context.Context, instance, description string) error {
	_, err := retry.Gone(retry.WhileTemporary(ctx, h.Clock, func() error {
		return h.instances.Tag(ctx, instance, description, map[string]string{launcher.HoldKey: "", app.KeyRestarting: ""})
	}))
	return failedTo("let the clients of "+instance+" in", err)
}

func (h holder) releaseAll(ctx context.Context) error {
	var errs []error
	for _, rep := range h.replicas {
		errs = append(errs, h.release(ctx, rep))
	}
	return errors.Join(errs...)
}

// releaseKept lets the clients of the kept instances in during a rollback, once the data is restored.
func releaseKept(b *rollback, ctx context.Context) error {
	for _, rep := range b.replicas {
		if rep.Creates() {
			continue
		}
		if err := holderOf(b.run).release(ctx, rep); err != nil {
			b.left = append(b.left, fmt.Sprintf("Could not %s.", err))
		}
	}
	return nil
}

// releaseLeftovers lets the clients of the active instances in, if an interrupted apply or restart hasn't. By now, that apply is committed or
// rolled back.
func releaseLeftovers(r *run, ctx context.Context) error {
	for _, key := range r.seen.Keys() {
		i := r.seen.Replicas[key].Active
		if i == nil || i.Unreachable() || !i.MayLackClients() {
			continue
		}
		if err := holderOf(r).removeHold(ctx, i.Name, i.Description); err != nil {
			return r.partwayFailure("let the clients of "+i.Name+" in", i.Name, r.asFailure(err).Cause)
		}
	}
	return nil
}
