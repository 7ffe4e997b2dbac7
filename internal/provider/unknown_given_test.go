package provider_test

import (
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// Modules set arguments to variables that may be null. These variables are unknown during `terraform validate`, and during plans if they depend on
// another resource.
func TestUnknownValuesThatMayBeNullAreAccepted(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	eth0, root := Values{"type": "nic", "nictype": "macvlan", "parent": "eno1"}, Values{"type": "disk", "path": "/", "pool": "default", "size": "10GiB"}
	for name, config := range map[string]Values{
		"node and cluster_group": Nas(Values{"node": Later{}, "cluster_group": Later{}}),
		"node, one group":        Nas(Values{"node": Later{}, "cluster_group": "web"}),
		"static_ip, no network":  Nas(Values{"static_ip": Later{}}),
		"mac, no network":        Nas(Values{"mac": Later{}}),
		"network and eth0":       Nas(Values{"network": Later{}, "devices": Values{"eth0": eth0}}),
		"static_ip and eth0":     Nas(Values{"static_ip": Later{}, "mac": Later{}, "devices": Values{"eth0": eth0}}),
		"storage_pool and root":  Nas(Values{"storage_pool": Later{}, "devices": Values{"root": root}}),
		"security and tpm":       Nas(Values{"type": "virtual-machine", "security": Later{}, "devices": Values{"tpm": Values{"type": "tpm"}}}),
		"security.tpm and tpm":   Nas(Values{"type": "virtual-machine", "security": Values{"tpm": Later{}}, "devices": Values{"tpm": Values{"type": "tpm"}}}),
		"secure_boot":            Nas(Values{"type": "virtual-machine", "security": Values{"secure_boot": Later{}}, "config": Values{"security.secureboot": "false"}}),
		"tpm, known":             Nas(Values{"type": "virtual-machine", "security": Values{"secure_boot": false}, "devices": Values{"tpm": Values{"type": "tpm"}}}),
		"kind and security":      Nas(Values{"type": Later{}, "security": Values{"tpm": true}}),
		"kind and files":         Nas(Values{"type": Later{}, "files": Values{"/a": Values{"content": "x"}}}),
		"local_reason":           Nas(Values{"volumes": Values{"data": Values{"path": "/srv", "local_reason": Later{}, "local": Later{}}}}),
		"paths of volumes":       Nas(Values{"volumes": Values{"data": Values{"path": Later{}}, "more": Values{"path": Later{}}}}),
		"times":                  Nas(Values{"rollout": Values{"min_healthy_time": "10m", "healthy_deadline": Later{}}}),
		"probes":                 Nas(Values{"health": Values{"http": Later{}, "tcp": Values{"port": 80}, "exec": Later{}}}),
	} {
		t.Run("instance: "+name, func(t *testing.T) {
			if said := w.Machine().Validate(config); HasError(said) {
				t.Error(Texts(said))
			}
		})
	}
	per := Values{"replicas": "per-node", "endpoint": nil}
	vrrp := Values{"router_id": Later{}, "prefix_length": Later{}}
	database := Values{
		"name": "db", "type": "postgres", "image": "web/1.0.0", "replicas": Later{}, "secrets_wo_version": 1, "upstreams": Later{},
		"secrets_wo": Values{"0/superuser": "one", "0/replication": "two"}, "health": nil, "endpoint": nil,
	}
	for name, config := range map[string]Values{
		"nodes":                   Web(Values{"nodes": Later{}}),
		"network and eth0":        Web(Values{"network": Later{}, "devices": Values{"eth0": eth0}}),
		"storage_pool and root":   Web(Values{"storage_pool": Later{}, "devices": Values{"root": root}}),
		"share_safe":              Web(Values{"volumes": Values{"data": Values{"path": "/srv", "share_safe": Later{}}}}),
		"shared":                  Web(Values{"volumes": Values{"data": Values{"path": "/srv", "shared": Later{}, "share_safe": "logs"}}}),
		"group of a per-node":     Web(per, Values{"nodes": []any{"a"}, "cluster_group": Later{}}),
		"group and mode":          Web(Values{"cluster_group": Later{}, "deployment_mode": "standalone"}),
		"mode of a per-node":      Web(per, Values{"nodes": []any{"a"}, "deployment_mode": Later{}}),
		"a node of a per-node":    Web(per, Values{"nodes": []any{"a", Later{}, Later{}}}),
		"an entry for a replica":  Web(per, Values{"nodes": Later{}, "overrides": Values{"a": Values{"environment": Values{"A": Later{}}}}}),
		"a file of a replica":     Web(Values{"overrides": Values{"0": Values{"files": Values{"/a": Values{"content": Later{}, "mode": Later{}}}}}}),
		"all of a replica":        Web(Values{"overrides": Values{"0": Later{}, "7": nil}, "replicas": Later{}}),
		"secrets":                 Web(Values{"secrets_wo": Later{}, "secrets_wo_version": Later{}}),
		"secrets, no version":     Web(Values{"secrets_wo": Later{}}),
		"version of no secrets":   Web(Values{"secrets_wo_version": Later{}}),
		"secrets of replicas":     database,
		"secrets of nodes":        Web(database, Values{"replicas": "per-node", "nodes": Later{}, "secrets_wo": Values{"a/superuser": "one", "a/replication": "two"}}),
		"secrets of a node":       Web(database, Values{"replicas": "per-node", "nodes": []any{"a", Later{}}, "secrets_wo": Values{"a/superuser": "one", "a/replication": "two"}}),
		"vrrp and another target": Web(Values{"endpoint": Values{"listen_address": "10.99.1.1", "vrrp": Later{}, "ports": []any{Values{"listen": 80, "target": 8080}}}}),
		"vrrp and target":         Web(Values{"endpoint": Values{"listen_address": "10.99.1.0", "vrrp": vrrp, "ports": []any{Values{"listen": 80, "target": Later{}}}}}),
		"an nginx site":           Web(Values{"type": "nginx", "params": Values{"sites": Values{"default": Later{}}}}),
		"a replica's nginx site":  Web(Values{"type": "nginx", "overrides": Values{"0": Values{"params": Values{"sites": Values{"default": Later{}}}}}}),
		"all params but a site":   Web(Values{"type": "nginx", "params": Later{}, "overrides": Values{"0": Values{"params": Values{"sites": Later{}}}}}),
		"ports, twice":            Web(Values{"endpoint": Values{"listen_address": "10.99.1.1", "ports": []any{Values{"listen": 80, "protocol": Later{}}, Values{"listen": 80}}}}),
	} {
		t.Run("app: "+name, func(t *testing.T) {
			if said := w.App().Validate(config); HasError(said) {
				t.Error(Texts(said))
			}
		})
	}
	pinned := Values{"server": Later{}, "protocol": Later{}, "certificate": "-----BEGIN CERTIFICATE-----"}
	for name, config := range map[string]Values{
		"address and remote":     {"address": Later{}, "remote": Later{}},
		"address, and no remote": {"address": "https://192.0.2.10:8443", "remote": Later{}},
		"remote, and no address": {"address": Later{}, "remote": "lab"},
		"pin of an image server": {"image_remotes": Values{"lab": pinned}},
	} {
		t.Run("provider: "+name, func(t *testing.T) {
			if said := w.TryConfigure(config); HasError(said) {
				t.Error(Texts(said))
			}
		})
	}
}

// An image may use a configured remote whose settings are unknown.
func TestImageRemoteWithUnknownSettingsIsAccepted(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t)
	w.Configure(Values{"image_remotes": Values{"lab": Values{"server": Later{}}}})
	w.MustNot("plan", w.App().Plan(Web(Values{"image": "lab:web/1.0.0"})).Diagnostics)
}
