package nftables

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
)

const firewallKey = "ipv4.firewall"

// Title is the title of warnings about lost firewall rules.
const Title = "Firewall rules are lost"

const advice = "See " + app.ManualURL + "guides/install.md#keep-the-rules-of-incus"

// nextFirewallValue returns a value for firewallKey that differs from the current value but has the same meaning, because unset means true. Writing
// it makes Incus reload the bridge without changing its behaviour.
func nextFirewallValue(bridge incus.Network) string {
	if bridge.Config[firewallKey] == "" {
		return "true"
	}
	return ""
}

// Networks is the part of the client that a repair needs.
type Networks interface {
	GetNetwork(ctx context.Context, name string) (*incus.Network, error)
	UpdateNetworkACL(ctx context.Context, acl incus.NetworkACL, etag string) error
	PatchNetwork(ctx context.Context, name string, config map[string]string) error
}

// reloadBridge makes Incus reinstall the NAT, ACL and forward rules of a bridge on all nodes. Incus does so after any change to the bridge's config.
func reloadBridge(ctx context.Context, server Networks, bridge incus.Network) error {
	if err := server.PatchNetwork(ctx, bridge.Name, map[string]string{firewallKey: nextFirewallValue(bridge)}); err != nil {
		return fmt.Errorf("could not restore the firewall rules of %s: %w", bridge.Name, err)
	}
	return nil
}

// missingChain matches the error that Incus returns for an ACL update if a bridge's rules were flushed. It captures the name of the bridge.
var missingChain = regexp.MustCompile(`No such file or directory\s+flush chain inet incus acl\.(\S+)`)

// UpdateACL writes an ACL. If the write fails because a bridge has lost its rules, UpdateACL reloads that bridge and tries again. This handles the
// cases that Find misses: a flush during an apply, a node on which no instance reports the chains, and bridges of other stacks that use the same ACL.
func UpdateACL(ctx context.Context, server Networks, acl incus.NetworkACL, etag string) error {
	reloaded := map[string]bool{}
	for {
		err := server.UpdateNetworkACL(ctx, acl, etag)
		match := missingChain.FindStringSubmatch(fmt.Sprint(err))
		if match == nil || reloaded[match[1]] {
			return err
		}
		reloaded[match[1]] = true

		bridge, err := server.GetNetwork(ctx, match[1])
		if err != nil {
			return err
		}
		if err := reloadBridge(ctx, server, *bridge); err != nil {
			return err
		}
	}
}

// Repair restores the lost rules without restarting any instance.
func (all Losses) Repair(ctx context.Context, server Networks, instances *instance.Client) error {
	var errs []error
	reloaded := map[string]bool{}
	for _, l := range all.OfBridges() { // bridges come first, to restore isolation
		if !reloaded[l.Bridge.Name] {
			reloaded[l.Bridge.Name] = true
			errs = append(errs, reloadBridge(ctx, server, *l.Bridge))
		}
	}

	devices := map[string][]string{}
	for _, l := range all { // a loss without a bridge is that of a proxy device, which publishes a port; attaching it again reinstalls its rules
		if l.Bridge == nil {
			devices[l.Instance] = append(devices[l.Instance], l.Device)
		}
	}
	for name, lost := range devices {
		if err := instances.ReattachDevices(ctx, name, lost); err != nil {
			errs = append(errs, fmt.Errorf("could not restore the ports of %s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}

// Describe returns a message that explains the effect of the losses and how to repair them. The message has no final period.
func (all Losses) Describe() string {
	var nodes, owners, commands []string
	for _, l := range all {
		nodes = append(nodes, l.Node)
		if l.Owner != "" {
			networkPrefix := app.NetworkOwner("") // the owner "network.NAME" is shown as "network NAME"
			owners = append(owners, strings.Replace(l.Owner, networkPrefix, "network ", 1))
		} else { // the user's own bridge, which no apply repairs
			commands = append(commands, fmt.Sprintf("`incus network set %s %s=%s`", l.Bridge.Name, firewallKey, nextFirewallValue(*l.Bridge)))
		}
	}

	place := "the server"
	if names := joinUnique(nodes); names != "" {
		place = "node " + names
	}
	text := "the firewall of " + place + " has lost rules of Incus, probably by a reload of nftables. " +
		"Isolation, NAT and published ports don't work without them"
	if len(owners) > 0 {
		text += ". `terraform apply` restores those of " + joinUnique(owners)
	}
	if len(commands) > 0 {
		text += ". For your own bridges, run " + joinUnique(commands)
	}
	return text + ". " + advice
}

func joinUnique(texts []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(texts))), ", ")
}
